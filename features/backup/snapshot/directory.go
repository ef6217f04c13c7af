package snapshot

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
	"github.com/tripod-cluster/tripod/store"
)

// reservedDiskBytes is the disk space that snapshots leave free for the store.
const reservedDiskBytes = 1 << 30

// partialFileMaxAge is how long after its last write a partial file counts as abandoned.
const partialFileMaxAge = 24 * time.Hour

// directory is a peer's snapshot directory. Peers of the same or another cluster may share it over NFS.
type directory struct {
	path   string
	peerID string // identifies this peer in the names of partial files
	owners *Owners
	// stateDir has the keys for the snapshots, which are encrypted unless path lies in it.
	stateDir string

	neverPruneForSpace bool // save never deletes snapshots to free space
}

// list returns the snapshots, newest first, with their Cluster resolved.
func (d directory) list() ([]snapshotapi.File, error) {
	all, err := List(d.path)
	d.owners.ResolveIn(context.Background(), d.path, all)
	return all, err
}

// save writes a snapshot of s, creating the directory if needed, and returns its name and size. If the disk is full,
// save deletes this cluster's scheduled snapshots except the newest.
func (d directory) save(kind snapshotapi.Kind, s *store.Store, o etcddb.Origin) (snapshotapi.File, error) {
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return snapshotapi.File{}, fmt.Errorf("create the snapshot directory: %w", err)
	}
	ownPrefix := tmpPrefix + d.peerID + "-"
	if err := d.removePartialFiles(func(name string, _ time.Time) bool { return strings.HasPrefix(name, ownPrefix) }); err != nil {
		return snapshotapi.File{}, err
	}
	sn := etcddb.Capture(s)
	defer sn.Close()
	cluster := ClusterName(o.Cluster)
	if err := d.ensureSpace(cluster, sn.Size()+sn.Size()/4, freeBytes); err != nil {
		return snapshotapi.File{}, err
	}
	suffix, write := "", etcddb.Write
	if !isInStateDir(d.path, d.stateDir) {
		suffix = encryptedSuffix
		write = func(path string, sn *store.Snapshot, o etcddb.Origin) error {
			return writeEncrypted(path, sn, o, d.stateDir)
		}
	}
	name := FileName(kind, o.Taken, sn.Revision(), cluster) + suffix
	// Each manual snapshot needs a file of its own, because the operator may move it.
	for kind == snapshotapi.Manual && d.contains(name) {
		o.Taken = o.Taken.Add(time.Second)
		name = FileName(kind, o.Taken, sn.Revision(), cluster) + suffix
	}
	tmp, path := filepath.Join(d.path, ownPrefix+name), filepath.Join(d.path, name)
	if err := write(tmp, sn, o); err != nil {
		return snapshotapi.File{}, err
	}
	if err := atomicfile.Rename(tmp, path); err != nil {
		return snapshotapi.File{}, fmt.Errorf("finish the snapshot: %w", err)
	}
	f, _ := ParseName(name)
	fi, err := os.Stat(path)
	if err != nil {
		return snapshotapi.File{}, fmt.Errorf("finish the snapshot: %w", err)
	}
	f.Bytes, f.Stored = fi.Size(), fi.ModTime()
	return f, nil
}

func (d directory) contains(name string) bool {
	_, err := os.Lstat(filepath.Join(d.path, name))
	return err == nil
}

// removePartialFiles removes the partial files for which abandoned returns true.
func (d directory) removePartialFiles(abandoned func(name string, written time.Time) bool) error {
	ents, err := os.ReadDir(d.path)
	if err != nil {
		return fmt.Errorf("list unfinished snapshots: %w", err)
	}
	for _, e := range ents {
		if !strings.HasPrefix(e.Name(), tmpPrefix) {
			continue
		}
		fi, err := e.Info()
		if err == nil && abandoned(e.Name(), fi.ModTime()) {
			err = os.RemoveAll(filepath.Join(d.path, e.Name()))
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("remove an unfinished snapshot: %w", err)
		}
	}
	return nil
}

// ensureSpace deletes the cluster's oldest scheduled snapshots until need bytes plus reservedDiskBytes are free. It keeps
// the newest one and those of other clusters.
func (d directory) ensureSpace(cluster string, need int64, free func(string) (int64, error)) error {
	for {
		have, err := free(d.path)
		if err != nil {
			return err
		}
		if have >= need+reservedDiskBytes {
			return nil
		}
		all, err := d.list()
		if err != nil {
			return err
		}
		old := surplus(filterByCluster(cluster, all), 1, "")
		if len(old) == 0 || d.neverPruneForSpace {
			return fmt.Errorf("the file system of %s has %d MiB free; a snapshot needs about %d MiB, and %d MiB are reserved for the store: free some space, or set snapshotDirectory to another file system%s",
				d.path, have>>20, need>>20, int64(reservedDiskBytes)>>20, unprunedUsageHint(cluster, all))
		}
		if err := os.Remove(filepath.Join(d.path, old[len(old)-1].Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("free space for a snapshot: %w", err)
		}
	}
}

// unprunedUsageHint describes the space used by snapshots that are never deleted automatically.
func unprunedUsageHint(cluster string, all []snapshotapi.File) string {
	n, bytes := 0, int64(0)
	for _, f := range all {
		if f.Kind == snapshotapi.Manual || cluster == "" || f.Cluster != cluster {
			n, bytes = n+1, bytes+f.Bytes
		}
	}
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("; %d snapshots that are manual or from other clusters use %d MiB: list them with `controld snapshot list` and delete those you do not need", n, bytes>>20)
}

func freeBytes(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("read the free space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * st.Bsize, nil
}

// prune deletes abandoned partial files and all but the latest keep scheduled snapshots of a cluster. It never deletes
// the snapshot that was just saved.
func (d directory) prune(cluster string, keep int, saved snapshotapi.File) error {
	all, err := d.list()
	if err != nil {
		return err
	}
	for _, f := range surplus(filterByCluster(cluster, all), keep, saved.Name) {
		if err := os.Remove(filepath.Join(d.path, f.Name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("delete an old snapshot: %w", err)
		}
	}
	// Modification times are comparable across peers, because one clock stamps all files of a file system.
	return d.removePartialFiles(func(_ string, written time.Time) bool { return saved.Stored.Sub(written) > partialFileMaxAge })
}
