//go:build system

package peer

import (
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// With three disks, Ceph needs each of them, so the removal waits until its cancellation.
func TestRemoveDisk_WaitsUntilTheCommandInTheStatusCancelsIt(t *testing.T) {
	cluster := cephtest.Start(t)
	m := newConnectedManager(t, connection{
		FSID: "own", Monitors: map[string]netip.AddrPort{"host1": cluster.Admin.Monitors[0]},
		User: cluster.Admin.User, Key: string(cluster.Admin.Key),
	})
	weight, err := cluster.Admin.DiskWeight(t.Context(), 1)
	if err != nil || weight <= 0 {
		t.Fatalf("got the weight %v and the error %v, want a positive weight", weight, err)
	}
	s := newChangeStore()
	request := ChangeRequest{RemoveDisk: &cephapi.RemoveDiskRequest{ID: 1}}
	id, err := s.Begin(t.Context(), Change{Request: request, FSID: "own", Disk: changedDisk{ID: 1, Host: "host2", Weight: weight}})
	must(t, err)
	var leader sync.WaitGroup
	t.Cleanup(leader.Wait)
	leader.Go(func() { newRunner(s, m.runStep).complete(t.Context(), id) })

	var waiting Change
	poll.Until(t, cephtest.Timeout, "the removal waits for the data", func() bool {
		waiting, err = s.get(id)
		return err == nil && waiting.Wait != "" && !waiting.NoAnswer
	})
	for command := range strings.SplitSeq(waiting.status().Cancel, ";") {
		cluster.Run(t, "ceph", strings.Fields(command)[1:]...)
	}
	_, err = followChange(t, s, id)
	wantText(t, "result", errorText(err), "the removal is cancelled")
	wantText(t, "status", listedChanges(t, s), "")
}
