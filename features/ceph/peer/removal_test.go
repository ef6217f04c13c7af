//go:build system

package peer

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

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
	poll.Until(t, cephtest.Timeout, "every placement group has three copies", func() bool {
		all, err := cluster.Admin.Disks(t.Context())
		if err != nil || len(all) != copies || all[1].PlacementGroups < 3*8 { // There are three pools.
			return false
		}
		clean := fmt.Sprintf("%d pgs: %[1]d active+clean;", all[1].PlacementGroups)
		return strings.HasPrefix(cluster.Run(t, "ceph", "pg", "stat"), clean)
	}, poll.Every(time.Second))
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
	runner := newRunner(s, func(ctx context.Context, c Change, report progress) stepResult {
		if c.Phase == phasePurgeDisk {
			return stepResult{err: errors.New("the disk would be purged")}
		}
		return m.runStep(ctx, c, report)
	})
	leader.Go(func() { runner.complete(t.Context(), id) })

	var waiting Change
	poll.Until(t, cephtest.Timeout, "the removal waits for the data", func() bool {
		waiting, err = s.get(id)
		return err == nil && (waiting.isFinished() || waiting.Wait != "" && !waiting.NoAnswer)
	})
	if waiting.isFinished() {
		t.Fatalf("got the result %q, want the removal to wait", waiting.Error)
	}
	for command := range strings.SplitSeq(waiting.status().Cancel, ";") {
		cluster.Run(t, "ceph", strings.Fields(command)[1:]...)
	}
	_, err = followChange(t, s, id)
	wantText(t, "result", errorText(err), "the removal is cancelled")
	wantText(t, "status", listedChanges(t, s), "")
}
