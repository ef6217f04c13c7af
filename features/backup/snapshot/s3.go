package snapshot

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/storageclient"
)

// S3 is a Destination. The files are read anew for each call, so that credentials can
// be changed at any time.
type S3 struct{ cfg snapshotapi.S3Config }

// NewS3 returns the destination; see S3Config.Validate.
func NewS3(c snapshotapi.S3Config) *S3 { return &S3{cfg: c} }

// Name is "s3".
func (s *S3) Name() string { return "s3" }

func (s *S3) client() (*minio.Client, error) { return storageclient.S3(s.cfg).Client("snapshotS3") }

// do runs f with a client and names the place in its error.
func (s *S3) do(what string, f func(c *minio.Client) error) error {
	c, err := s.client()
	if err == nil {
		err = f(c)
	}
	if err != nil {
		place, _, _ := strings.Cut(s.cfg.Endpoint, "?") // a query is not used, and may be signed
		return fmt.Errorf("%s at the bucket %s of %s: %w", what, s.cfg.Bucket, place, err)
	}
	return nil
}

// Put uploads a file; an object appears when it is whole. Large ones go in parts, which
// stay, and are paid for, where the program that sends them is killed.
func (s *S3) Put(ctx context.Context, path string, moved func()) error {
	return s.do("store a snapshot", func(c *minio.Client) error {
		in, err := os.Open(path)
		if err != nil {
			return err
		}
		defer in.Close()
		fi, err := in.Stat()
		if err != nil {
			return err
		}
		_, err = c.PutObject(ctx, s.cfg.Bucket, s.cfg.Prefix+filepath.Base(path), in, fi.Size(), minio.PutObjectOptions{ContentType: "application/octet-stream", SendContentMd5: true, Progress: progress(moved)})
		return err
	})
}

// progress is read as bytes are sent: the file is read before, in large parts.
type progress func()

func (p progress) Read(b []byte) (int, error) {
	p()
	return len(b), nil
}

// Sweep ends the uploads in parts that nobody will finish.
func (s *S3) Sweep(ctx context.Context, cluster string, now time.Time) error {
	return s.do("remove unfinished uploads", func(c *minio.Client) error { return s.sweep(ctx, minio.Core{Client: c}, cluster, now) })
}

func (s *S3) sweep(ctx context.Context, c minio.Core, cluster string, now time.Time) error {
	var key, id string
	for {
		l, err := c.ListMultipartUploads(ctx, s.cfg.Bucket, s.cfg.Prefix, key, id, "", 1000)
		switch minio.ToErrorResponse(err).Code {
		case "NoSuchUpload": // as some servers say that there are none
			return nil
		case "AccessDenied", "NotImplemented", "MethodNotAllowed":
			return nil // to keep snapshots needs no such right; a rule of the bucket can do this as well
		}
		if err != nil {
			return err
		}
		for _, u := range l.Uploads {
			if !(partial{strings.TrimPrefix(u.Key, s.cfg.Prefix), u.Initiated}).dead(cluster, now) {
				continue
			}
			if err := c.AbortMultipartUpload(ctx, s.cfg.Bucket, u.Key, u.UploadID); err != nil && minio.ToErrorResponse(err).Code != "NoSuchUpload" {
				return err
			}
		}
		if !l.IsTruncated || l.NextKeyMarker == key && l.NextUploadIDMarker == id {
			return nil
		}
		key, id = l.NextKeyMarker, l.NextUploadIDMarker
	}
}

// List returns the snapshots in the bucket below the prefix.
func (s *S3) List(ctx context.Context) (out []snapshotapi.File, err error) {
	err = s.do("list the snapshots", func(c *minio.Client) error {
		for o := range c.ListObjects(ctx, s.cfg.Bucket, minio.ListObjectsOptions{Prefix: s.cfg.Prefix}) {
			if o.Err != nil {
				return o.Err
			}
			if f, ok := ParseName(strings.TrimPrefix(o.Key, s.cfg.Prefix)); ok {
				f.Bytes, f.Stored = o.Size, o.LastModified
				out = append(out, f)
			}
		}
		return nil
	})
	return out, err
}

// Get downloads an object.
func (s *S3) Get(ctx context.Context, name string, w io.Writer) error {
	return s.do("fetch the snapshot "+name, func(c *minio.Client) error {
		o, err := c.GetObject(ctx, s.cfg.Bucket, s.cfg.Prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer o.Close()
		_, err = io.Copy(w, o)
		return err
	})
}

// Look reads parts of an object.
func (s *S3) Look(ctx context.Context, name string, f func(r io.ReaderAt, size int64) error) error {
	return s.do("read the snapshot "+name, func(c *minio.Client) error {
		o, err := c.GetObject(ctx, s.cfg.Bucket, s.cfg.Prefix+name, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		defer o.Close()
		st, err := o.Stat()
		if err != nil {
			return err
		}
		return f(o, st.Size)
	})
}

// Delete removes an object.
func (s *S3) Delete(ctx context.Context, name string) error {
	return s.do("delete the snapshot "+name, func(c *minio.Client) error {
		return c.RemoveObject(ctx, s.cfg.Bucket, s.cfg.Prefix+name, minio.RemoveObjectOptions{})
	})
}
