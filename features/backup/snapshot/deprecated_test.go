package snapshot

import (
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

func TestSave_WritesASnapshotIntoANewDirectory(t *testing.T) {
	dir, state := filepath.Join(t.TempDir(), "snapshots"), sample(t, 3)
	saved, err := Save(dir, Manual, state, etcddb.Origin{Taken: at(1)})
	if err != nil {
		t.Fatal(err)
	}
	if want := "manual-20261130T010000Z-r4.db"; saved.Name != want || saved.Bytes == 0 {
		t.Errorf("got %s with %d bytes, want %s with some", saved.Name, saved.Bytes, want)
	}
	restored, _, err := etcddb.Read(filepath.Join(dir, saved.Name), etcddb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := restored.Revision(), state.Revision(); got != want {
		t.Errorf("got revision %d from the snapshot, want %d", got, want)
	}
}
