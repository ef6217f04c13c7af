package snapshot

import (
	"context"
	"io"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// remote is a Destination in an object store. Each call opens the store again, so changed credentials take effect at once.
type remote struct {
	name string
	s3   snapshotapi.S3Config
	ssh  snapshotapi.SSHConfig
}

// NewS3 returns the destination "s3". The configuration must be valid.
func NewS3(c snapshotapi.S3Config) Destination { return remote{name: "s3", s3: c} }

// NewSSH returns the destination "ssh". The configuration must be valid.
func NewSSH(c snapshotapi.SSHConfig) Destination { return remote{name: "ssh", ssh: c} }

func (r remote) open() destination.Flat {
	if r.s3.Set() {
		return destination.FlatS3(r.s3, "snapshotS3")
	}
	return destination.FlatSFTP(r.ssh, "snapshotSSH")
}

func (r remote) Name() string { return r.name }

func (r remote) Put(ctx context.Context, name string, content io.Reader, size int64, moved func()) error {
	objects := r.open().WithAction("store a snapshot").WithProgress(moved)
	defer objects.Close()
	return objects.Put(ctx, name, content, size)
}

func (r remote) Sweep(ctx context.Context, cluster string, now time.Time) error {
	objects := r.open().WithAction("remove unfinished uploads")
	defer objects.Close()
	return objects.RemoveAbandoned(ctx, func(name string, written time.Time) bool { return partial{name, written}.dead(cluster, now) })
}

func (r remote) List(ctx context.Context) (files []snapshotapi.File, err error) {
	objects := r.open().WithAction("list the snapshots")
	defer objects.Close()
	err = objects.List(ctx, "", func(o sitebackup.Object) error {
		if f, ok := ParseName(o.Name); ok {
			f.Bytes, f.Stored = o.Bytes, o.Modified
			files = append(files, f)
		}
		return nil
	})
	return files, err
}

func (r remote) Get(ctx context.Context, name string, w io.Writer) error {
	objects := r.open().WithAction("fetch the snapshot " + name)
	defer objects.Close()
	body, err := objects.Get(ctx, name, 0, 0)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(w, body)
	return err
}

func (r remote) Look(ctx context.Context, name string, f func(io.ReaderAt, int64) error) error {
	objects := r.open().WithAction("read the snapshot " + name)
	defer objects.Close()
	object, err := objects.Stat(ctx, name)
	if err != nil {
		return err
	}
	return f(io.NewSectionReader(objectReader{ctx, objects, name}, 0, object.Bytes), object.Bytes)
}

func (r remote) Delete(ctx context.Context, name string) error {
	objects := r.open().WithAction("delete the snapshot " + name)
	defer objects.Close()
	return objects.Delete(ctx, name)
}

// objectReader makes one request for each read, which must lie within the object.
type objectReader struct {
	ctx     context.Context
	objects sitebackup.ObjectStore
	name    string
}

func (r objectReader) ReadAt(p []byte, offset int64) (int, error) {
	body, err := r.objects.Get(r.ctx, r.name, offset, int64(len(p)))
	if err != nil {
		return 0, err
	}
	defer body.Close()
	return io.ReadFull(body, p)
}
