package snapshot

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// writeLegacySnapshot writes a snapshot whose file name has no cluster ID, as the first release did, and returns the
// name.
func writeLegacySnapshot(t *testing.T, dir string, s *store.Store, kind snapshotapi.Kind, taken time.Time, cluster uint64) string {
	t.Helper()
	sn := s.Snapshot()
	defer sn.Close()
	name := FileName(kind, taken, sn.Revision(), "")
	if err := etcddb.Write(filepath.Join(dir, name), sn, etcddb.Origin{Taken: taken, Cluster: cluster}); err != nil {
		t.Fatal(err)
	}
	return name
}

// runScheduleOnce takes one scheduled snapshot for a cluster and uploads it.
func runScheduleOnce(t *testing.T, dir string, cluster uint64, keep int, s *store.Store, places ...Destination) {
	t.Helper()
	b, err := New(Config{Log: slog.New(slog.DiscardHandler), Dir: dir, StateDir: stateDirOf(t), Peer: ClusterName(cluster), Settings: fixed(time.Hour, keep, places...), Store: s, Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: cluster} },
		Ready: func() bool { return true }, Uploads: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	b.once()
	for _, d := range places {
		if err := b.upload(t.Context(), b.placeOf(d), <-b.placeOf(d).next); err != nil {
			t.Error(err)
		}
	}
	for _, p := range b.Status() {
		if err := p.Problem(); err != nil {
			t.Error(err)
		}
	}
}

// A peer that lost its data does not know its cluster until a leader contacts it. Until then, it must not report
// snapshots, which may be needed for recovery, as another cluster's.
func TestStatus_NoForeignSnapshotsWhileClusterIDUnknown(t *testing.T) {
	dir, cluster := t.TempDir(), uint64(0xa1)
	s := sample(t, 3)
	b, err := New(Config{Log: slog.New(slog.DiscardHandler), Dir: dir, StateDir: stateDirOf(t), Peer: "p", Settings: fixed(time.Hour, 3), Store: s, Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: cluster} },
		Ready: func() bool { return true }, Uploads: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	b.once()
	for cluster, others := range map[uint64]int{0xa1: 0, 0: 0, 0xb2: 1} {
		id := cluster
		b.cfg.Origin = func() etcddb.Origin { return etcddb.Origin{Cluster: id} }
		if st := b.Status()[0]; st.Others != others {
			t.Errorf("cluster %q: got %d snapshots of other clusters, want %d", ClusterName(cluster), st.Others, others)
		}
	}
}

// A schedule prunes only its own cluster's snapshots. It keeps those of earlier or replaced clusters, and of clusters
// that share the directory and destinations.
func TestPrune_KeepsOtherClustersSnapshots(t *testing.T) {
	const first, second = 0xa1, 0xb2
	s3, ssh := NewS3(s3At(t)), NewSSH(sshAt(t))
	dir := t.TempDir()
	s := sample(t, 3)
	put := func(name string) {
		for _, d := range []Destination{s3, ssh} {
			if err := putFile(t.Context(), d, filepath.Join(dir, name), still); err != nil {
				t.Fatal(err)
			}
		}
	}
	var theirs []string // snapshots that the second cluster must not prune
	for h := range 3 {
		f, err := directory{path: dir, stateDir: stateDirOf(t), owners: &Owners{}}.save(snapshotapi.Auto, s, etcddb.Origin{Taken: at(h), Cluster: first})
		if err != nil {
			t.Fatal(err)
		}
		theirs = append(theirs, f.Name, writeLegacySnapshot(t, dir, s, snapshotapi.Auto, at(h+3), first))
	}
	theirs = append(theirs, writeLegacySnapshot(t, dir, s, snapshotapi.Auto, at(7), 0), writeLegacySnapshot(t, dir, s, snapshotapi.Manual, at(8), second))
	damaged := FileName(snapshotapi.Auto, at(9), 1, "")
	touch(t, dir, damaged)
	theirs = append(theirs, damaged)
	for _, n := range theirs {
		put(n)
	}
	for h := range 3 { // snapshots of the second cluster with legacy names
		put(writeLegacySnapshot(t, dir, s, snapshotapi.Auto, at(10+h), second))
	}

	runScheduleOnce(t, dir, second, 2, s, s3, ssh)
	check := func(place string, all []snapshotapi.File, err error) {
		t.Helper()
		// The new snapshot and the newest legacy snapshot remain.
		if want := append([]string{FileName(snapshotapi.Auto, at(12), 4, "")}, theirs...); err != nil || len(all) != len(want)+1 || !containsAll(names(all), want) {
			t.Errorf("%s: %v, %v; want one more than %v", place, names(all), err, want)
		}
	}
	all, err := List(dir)
	check("directory", all, err)
	for _, d := range []Destination{s3, ssh} {
		all, err := d.List(t.Context())
		check(d.Name(), all, err)
	}
}

func containsAll(have, want []string) bool {
	in := map[string]bool{}
	for _, n := range have {
		in[n] = true
	}
	for _, n := range want {
		if !in[n] {
			return false
		}
	}
	return true
}

// A file that cannot be opened is read again later. A damaged file is not.
func TestOwners_RetriesAndCaches(t *testing.T) {
	dir := t.TempDir()
	name := writeLegacySnapshot(t, dir, sample(t, 1), snapshotapi.Auto, at(1), 0xa1)
	touch(t, dir, FileName(snapshotapi.Auto, at(2), 1, ""))
	var o Owners
	if err := os.Rename(filepath.Join(dir, name), filepath.Join(dir, "away")); err != nil {
		t.Fatal(err)
	}
	files := []snapshotapi.File{{Name: name}, {Name: FileName(snapshotapi.Auto, at(2), 1, "")}}
	o.ResolveIn(t.Context(), dir, files)
	if files[0].Cluster != "" || files[1].Cluster != "" {
		t.Errorf("got %+v, want no cluster for either file", files)
	}
	if err := os.Rename(filepath.Join(dir, "away"), filepath.Join(dir, name)); err != nil {
		t.Fatal(err)
	}
	o.ResolveIn(t.Context(), dir, files)
	if files[0].Cluster != one {
		t.Errorf("got %+v, want the cluster of the first file", files)
	}
	files[0].Cluster = ""
	errReread := errors.New("the file was read again, want the cached result")
	o.resolveClusters(t.Context(), dir, files, func(context.Context, string, func(r io.ReaderAt, size int64) error) error {
		t.Error(errReread)
		return errReread
	})
}
