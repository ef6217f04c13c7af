//go:build system

package ceph_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// A host fails as the removal begins, so that no placement group can peer and ask for the disk's copy.
func TestIsDiskNeeded_UntilItsDataIsElsewhere(t *testing.T) {
	c := cephtest.Start(t)
	ctx := t.Context()
	c.Run(t, "ceph", "osd", "primary-affinity", "2", "0") // Only a primary reports a placement group.
	poll.Until(t, cephtest.Timeout, "every placement group has three copies, and another primary", func() bool {
		states := c.Run(t, "ceph", "pg", "dump", "pgs_brief", "--format=json")
		return strings.Count(states, `"state":"active+clean"`) == strings.Count(states, `"pgid"`) && !strings.Contains(states, `"acting_primary":2`)
	}, poll.Every(time.Second))
	if needed, err := c.Admin.IsDiskNeeded(ctx, len(cephtest.Hosts)); err != nil || needed {
		t.Errorf("got %t and the error %v for a disk without data, want it not needed", needed, err)
	}
	c.Freeze(t, cephtest.Hosts[2])
	must(t, c.Admin.EmptyDisk(ctx, 1))
	poll.UntilNoError(t, cephtest.Timeout, "Ceph calls the disk safe to destroy", func() error {
		_, err := cephtest.Run(t, c.Admin, "ceph", "osd", "safe-to-destroy", "1")
		return err
	}, poll.Every(time.Second))
	if needed, err := c.Admin.IsDiskNeeded(ctx, 1); err != nil || !needed {
		t.Errorf("got %t and the error %v, want the disk with one of the two reachable copies needed", needed, err)
	}
}
