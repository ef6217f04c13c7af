package enroll

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

func TestRestore_RejectsEmptySnapshot(t *testing.T) {
	sn := store.New(store.Options{}).Snapshot()
	defer sn.Close()
	o := RestoreOptions{Path: filepath.Join(t.TempDir(), "empty.db")}
	if err := etcddb.Write(o.Path, sn, etcddb.Origin{}); err != nil {
		t.Fatal(err)
	}
	if _, _, err := o.read(); !errors.Is(err, etcddb.ErrEmpty) {
		t.Errorf("got %v, want %v", err, etcddb.ErrEmpty)
	}
}
