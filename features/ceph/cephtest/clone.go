package cephtest

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// CloneWithManager creates an empty shared volume, and clones it as Tripod 0.2.0 did. Both get a record.
func (c *Cluster) CloneWithManager(t *testing.T, source, clone string, size int64) {
	t.Helper()
	ctx, snapshot := t.Context(), ceph.Snapshot{Volume: source, Name: "for-" + clone}
	must(t, c.FileSystem.Create(ctx, source, size, nil))
	must(t, c.FileSystem.CreateSnapshot(ctx, snapshot))
	c.CloneSnapshotWithManager(t, snapshot, clone)
	poll.UntilNoError(t, Timeout, "the manager has released the snapshot", func() error { return c.FileSystem.DeleteSnapshot(ctx, snapshot) })
	for _, volume := range []string{source, clone} {
		at, err := c.FileSystem.Locate(ctx, volume)
		must(t, err)
		must(t, c.Admin.WriteVolumeRecord(ctx, volume, ceph.VolumeRecord{Pool: cephapi.Shared, Size: size, Location: &at}))
	}
}

// CloneSnapshotWithManager returns when Ceph's own clone of a snapshot is complete.
func (c *Cluster) CloneSnapshotWithManager(t *testing.T, from ceph.Snapshot, clone string) {
	t.Helper()
	c.Run(t, "ceph", "fs", "subvolume", "snapshot", "clone", c.FileSystem.Name, from.Volume, from.Name, clone,
		"--group_name=tripod", "--target_group_name=tripod")
	poll.UntilNoError(t, Timeout, "the clone is complete", func() error {
		_, err := c.FileSystem.Locate(t.Context(), clone)
		return err
	}, poll.Every(time.Second))
}
