package peer

import (
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
)

func TestDescribeOSDs_PrefersTheRecordOfTheDisks(t *testing.T) {
	recorded := []cephapi.AddedDisk{{ID: 0, AddDiskRequest: cephapi.AddDiskRequest{Node: "a.example.com", Device: "/dev/disk/by-path/bay-1", Memory: 5}}}
	found := []cephapi.Disk{{ID: 0, Host: "a", Device: "/dev/sdb"}, {ID: 1, Host: "b", Device: "/dev/sdc"}, {ID: 2, Host: "c", Device: "/var/lib/ceph/osd/ceph-2/block"}, {ID: 3, Host: "d"}}
	got := []ceph.OSD{{ID: 0, Memory: 4}, {ID: 1, Memory: 4}, {ID: 2, Memory: 4}}
	describeOSDs(got, mergeDisks(recorded, found))
	want := []ceph.OSD{{ID: 0, Host: "a", Device: "/dev/disk/by-path/bay-1", Memory: 5}, {ID: 1, Host: "b", Device: "/dev/sdc", Memory: 4}, {ID: 2, Host: "c", Memory: 4}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
