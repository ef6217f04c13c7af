package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tripod-cluster/tripod/backup/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// Owners determines the cluster of snapshots whose file names do not include it, by reading their content. It caches
// the results, because snapshots never change. The zero value is ready to use.
type Owners struct {
	mu    sync.Mutex
	known map[string]string // cluster by location, file name and size
}

// maxReadsPerCall limits how many files one call reads, because each remote file takes several requests. The next call
// continues with the rest.
const lookAtMost = 100

// readAtFunc gives f random access to the named snapshot.
type looker func(ctx context.Context, name string, f func(r io.ReaderAt, size int64) error) error

// resolve fills in the missing Cluster of files, oldest first. It stays empty for files that are unreadable or name no
// cluster.
func (o *Owners) resolve(ctx context.Context, place string, files []File, look looker) {
	var open []*File
	for i := range files {
		if files[i].Cluster == "" {
			open = append(open, &files[i])
		}
	}
	slices.SortFunc(open, func(a, b *File) int { return newestFirst(*b, *a) })
	looked := 0
	for _, f := range open {
		key := fmt.Sprint(place, "/", f.Name, "/", f.Bytes)
		o.mu.Lock()
		cluster, ok := o.known[key]
		o.mu.Unlock()
		if !ok && looked < lookAtMost && ctx.Err() == nil {
			looked++
			err := look(ctx, f.Name, func(r io.ReaderAt, size int64) error {
				origin, err := etcddb.ReadOrigin(r, size, f.Name)
				cluster = ClusterName(origin.Cluster)
				return err
			})
			if err != nil && !errors.Is(err, store.ErrDamagedSnapshot) {
				continue // The error may be temporary, so do not cache it.
			}
			o.mu.Lock()
			if o.known == nil {
				o.known = map[string]string{}
			}
			o.known[key] = cluster
			o.mu.Unlock()
		}
		f.Cluster = cluster
	}
}

// ResolveIn fills in the missing Cluster of files, which List returned for the local directory dir.
func (o *Owners) ResolveIn(ctx context.Context, dir string, files []File) {
	o.resolve(ctx, dir, files, func(_ context.Context, name string, f func(io.ReaderAt, int64) error) error {
		file, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer file.Close()
		fi, err := file.Stat()
		if err != nil {
			return err
		}
		return f(file, fi.Size())
	})
}

// ResolveAt fills in the missing Cluster of files, which d.List returned.
func (o *Owners) ResolveAt(ctx context.Context, d Destination, files []File) {
	o.resolve(ctx, d.Name(), files, d.Look)
}

// filterByCluster returns the snapshots of a cluster, or none if cluster is empty.
func of(cluster string, all []File) []File {
	return slices.DeleteFunc(slices.Clone(all), func(f File) bool { return cluster == "" || f.Cluster != cluster })
}
