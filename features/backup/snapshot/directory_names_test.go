package snapshot

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

func TestSave_ManualSnapshotsOfOneSecondHaveSeparateFiles(t *testing.T) {
	dir, state := directory{path: t.TempDir(), stateDir: stateDirOf(t), owners: &Owners{}}, sample(t, 1)
	for range 3 {
		if _, err := dir.save(snapshotapi.Manual, state, etcddb.Origin{Taken: at(1)}); err != nil {
			t.Fatal(err)
		}
	}
	if files, err := dir.list(); err != nil || len(files) != 3 {
		t.Errorf("got %v, %v, want three snapshots", files, err)
	}
}
