package sections

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

func TestExportStorage_ListsASwappedDiskOnce(t *testing.T) {
	disks := []cephapi.AddedDisk{{ID: 0, Node: "a", Device: "/dev/sdb"}, {ID: 3, Node: "a", Device: "/dev/sdb"}, {ID: 1, Node: "b", Device: "/dev/sdb"}}
	storage := exportStorage(cephapi.Layout{FSID: "id", Monitors: []string{"a", "b", "c"}, Disks: disks})
	if err := (Sections{Storage: storage}).Validate(); err != nil || len(storage.Ceph.Disks["a"]) != 1 || len(storage.Ceph.Disks["b"]) != 1 {
		t.Errorf("got %+v and %v, want a valid section with one disk on each node", storage.Ceph, err)
	}
}
