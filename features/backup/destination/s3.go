package destination

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/storageclient"
)

// s3ClientLifetime is the time after which changed credentials and CA files take effect.
const s3ClientLifetime = 30 * time.Second

// s3Backend stores each object with a single request, which needs no buffer and leaves nothing after an interruption.
type s3Backend struct {
	config storageclient.S3

	mu      sync.Mutex
	client  *minio.Client
	expires time.Time
}

func (b *s3Backend) key(name string) string {
	return path.Join("/", b.config.Prefix, sitebackup.RootDir, name)[1:]
}

func (b *s3Backend) connect() (_ *minio.Client, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.client == nil || time.Now().After(b.expires) {
		b.client, err = b.config.Client("backupS3")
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

func (b *s3Backend) put(ctx context.Context, name string, r io.Reader, size int64) error {
	return b.with(func(c *minio.Client) error {
		_, err := c.PutObject(ctx, b.config.Bucket, b.key(name), r, size, minio.PutObjectOptions{DisableMultipart: true, DisableContentSha256: size == 0})
		return err
	})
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
	return b.with(func(c *minio.Client) error {
		root := b.key(".") + "/"
		for info := range c.ListObjectsIter(ctx, b.config.Bucket, minio.ListObjectsOptions{Prefix: b.key(dir) + "/", Recursive: true}) {
			if info.Err != nil {
				return info.Err
			}
			if strings.HasSuffix(info.Key, "/") { // Some tools create such placeholders for directories.
				continue
			}
			if err := visit(sitebackup.Object{Name: strings.TrimPrefix(info.Key, root), Bytes: info.Size}); err != nil {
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

// Close discards the client, whose idle connections time out.
func (b *s3Backend) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.client = nil
	return nil
}
