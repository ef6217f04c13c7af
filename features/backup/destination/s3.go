package destination

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// s3ClientLifetime is the time after which changed credentials and CA files take effect.
const s3ClientLifetime = 30 * time.Second

// s3Backend stores objects in a bucket.
type s3Backend struct {
	config snapshotapi.S3Config
	// setting is the key of config in controld.yaml.
	setting string
	// root is the start of each object's key. It need not end with a slash.
	root string
	// flat selects the behaviour of a Flat store.
	flat bool

	mu        sync.Mutex
	client    *minio.Client
	transport *http.Transport
	expires   time.Time
}

func (b *s3Backend) key(name string) string { return b.root + name }

func (b *s3Backend) connect() (_ *minio.Client, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.client == nil || time.Now().After(b.expires) {
		b.disconnect()
		b.transport = http.DefaultTransport.(*http.Transport).Clone()
		b.client, err = newS3Client(b.config, b.setting, b.transport)
		b.expires = time.Now().Add(s3ClientLifetime)
	}
	return b.client, err
}

func (b *s3Backend) with(f func(*minio.Client) error) error {
	client, err := b.connect()
	if err != nil {
		return connectError(err)
	}
	err = f(client)
	switch response := minio.ToErrorResponse(err); {
	case response.Code == minio.NoSuchKey:
		return fs.ErrNotExist
	case response.StatusCode == http.StatusInsufficientStorage, strings.HasSuffix(response.Code, "QuotaExceeded"),
		strings.Contains(response.Message, "no space left on device"): // MinIO reports this as an internal error.
		return fmt.Errorf("%w: %w", sitebackup.ErrFull, err)
	case err != nil:
		b.Close() // The next attempt uses the corrected credentials at once.
	}
	return err
}

func (b *s3Backend) put(ctx context.Context, name string, r *upload, size int64) error {
	// A single request needs no buffer and leaves nothing after an interruption, but it cannot hold the largest snapshots.
	options := minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: size == 0}
	if b.flat {
		options = minio.PutObjectOptions{SendContentMd5: true, Progress: progressReader(r.progressed)}
	}
	return b.with(func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.config.Bucket, b.key(name), r, size, options)
		return err
	})
}

// progressReader is read as the client sends a part that it has buffered.
type progressReader func()

func (progressed progressReader) Read(p []byte) (int, error) {
	progressed()
	return len(p), nil
}

func (b *s3Backend) get(ctx context.Context, name string, offset, length int64) (body io.ReadCloser, err error) {
	var options minio.GetObjectOptions
	if length > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", offset, offset+length-1))
	} else if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	err = b.with(func(c *minio.Client) (err error) {
		body, _, _, err = minio.Core{Client: c}.GetObject(ctx, b.config.Bucket, b.key(name), options)
		return err
	})
	return body, err
}

func (b *s3Backend) stat(ctx context.Context, name string) (size int64, err error) {
	err = b.with(func(c *minio.Client) error {
		info, err := c.StatObject(ctx, b.config.Bucket, b.key(name), minio.StatObjectOptions{})
		size = info.Size
		return err
	})
	return size, err
}

func (b *s3Backend) list(ctx context.Context, dir string, visit func(sitebackup.Object) error) error {
	options := minio.ListObjectsOptions{Prefix: b.root, Recursive: !b.flat}
	if dir != "." {
		options.Prefix += dir + "/"
	}
	return b.with(func(c *minio.Client) error {
		for info := range c.ListObjectsIter(ctx, b.config.Bucket, options) {
			if info.Err != nil {
				return info.Err
			}
			if strings.HasSuffix(info.Key, "/") { // Some tools create such placeholders for directories.
				continue
			}
			object := sitebackup.Object{Name: strings.TrimPrefix(info.Key, b.root), Bytes: info.Size, Modified: info.LastModified}
			if err := visit(object); err != nil {
				return err
			}
		}
		return ctx.Err() // A cancelled listing can end without an error.
	})
}

func (b *s3Backend) delete(ctx context.Context, name string) error {
	return b.with(func(c *minio.Client) error {
		return c.RemoveObject(ctx, b.config.Bucket, b.key(name), minio.RemoveObjectOptions{})
	})
}

func (*s3Backend) removePartial(context.Context) error { return nil }

// removeAbandoned aborts multipart uploads, whose parts take space until then.
func (b *s3Backend) removeAbandoned(ctx context.Context, abandoned AbandonedFunc) error {
	return b.with(func(client *minio.Client) error {
		c := minio.Core{Client: client}
		var key, id string
		for {
			page, err := c.ListMultipartUploads(ctx, b.config.Bucket, b.root, key, id, "", 1000)
			switch minio.ToErrorResponse(err).Code {
			case minio.NoSuchUpload: // Some servers report an empty list in this way.
				return nil
			case minio.AccessDenied, minio.NotImplemented, minio.MethodNotAllowed: // A lifecycle rule can remove the parts instead.
				return nil
			}
			if err != nil {
				return err
			}
			for _, u := range page.Uploads {
				if !abandoned(strings.TrimPrefix(u.Key, b.root), u.Initiated) {
					continue
				}
				err := c.AbortMultipartUpload(ctx, b.config.Bucket, u.Key, u.UploadID)
				if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
					return err
				}
			}
			if !page.IsTruncated || page.NextKeyMarker == key && page.NextUploadIDMarker == id {
				return nil
			}
			key, id = page.NextKeyMarker, page.NextUploadIDMarker
		}
	})
}

// Close discards the client, whose idle connections time out.
func (b *s3Backend) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.disconnect()
	return nil
}

// disconnect closes the client's connections once their requests have ended. It requires b.mu.
func (b *s3Backend) disconnect() {
	if b.client != nil {
		b.transport.CloseIdleConnections()
	}
	b.client = nil
}
