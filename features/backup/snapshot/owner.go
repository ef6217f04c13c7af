package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// Owners determines the cluster of snapshots whose file names do not include it, by reading their content. It caches
// the results, because snapshots never change. The zero value is ready to use.
type Owners struct {
	mu            sync.Mutex
	clusterByFile map[string]string // cluster by location, file name and size
}

// maxFileReadsPerCall limits how many files one call reads, because each remote file takes several requests. The next call
// continues with the rest.
const maxFileReadsPerCall = 100

// readAtFunc gives f random access to the named snapshot.
type readAtFunc func(ctx context.Context, name string, f func(r io.ReaderAt, size int64) error) error

// resolveClusters fills in the missing Cluster of files, oldest first. It stays empty for files that are unreadable or name no
// cluster.
func (o *Owners) resolveClusters(ctx context.Context, location string, files []snapshotapi.File, readAt readAtFunc) {
	var unresolved []*snapshotapi.File
	for i := range files {
		if files[i].Cluster == "" {
			unresolved = append(unresolved, &files[i])
		}
	}
	slices.SortFunc(unresolved, func(a, b *snapshotapi.File) int { return newestFirst(*b, *a) })
	reads := 0
	for _, f := range unresolved {
		key := fmt.Sprint(location, "/", f.Name, "/", f.Bytes)
		o.mu.Lock()
		cluster, ok := o.clusterByFile[key]
		o.mu.Unlock()
		if !ok && reads < maxFileReadsPerCall && ctx.Err() == nil {
			reads++
			err := readAt(ctx, f.Name, func(r io.ReaderAt, size int64) error {
				origin, err := etcddb.ReadOrigin(r, size, f.Name)
				cluster = ClusterName(origin.Cluster)
				return err
			})
			if err != nil && !errors.Is(err, store.ErrDamagedSnapshot) {
				continue // The error may be temporary, so do not cache it.
			}
			o.mu.Lock()
			if o.clusterByFile == nil {
				o.clusterByFile = map[string]string{}
			}
			o.clusterByFile[key] = cluster
			o.mu.Unlock()
		}
		f.Cluster = cluster
	}
}

// ResolveIn fills in the missing Cluster of files, which List returned for the local directory dir.
func (o *Owners) ResolveIn(ctx context.Context, dir string, files []snapshotapi.File) {
	o.resolveClusters(ctx, dir, files, func(_ context.Context, name string, f func(io.ReaderAt, int64) error) error {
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
func (o *Owners) ResolveAt(ctx context.Context, d Destination, files []snapshotapi.File) {
	o.resolveClusters(ctx, d.Name(), files, d.Look)
}

// filterByCluster returns the snapshots of a cluster, or none if cluster is empty.
func filterByCluster(cluster string, all []snapshotapi.File) []snapshotapi.File {
	return slices.DeleteFunc(slices.Clone(all), func(f snapshotapi.File) bool { return cluster == "" || f.Cluster != cluster })
}
