//go:build system

package ceph_test

import (
	"bufio"
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func testLifecycle(t *testing.T, c *cephtest.Cluster, v ceph.Volumes, prefix string) {
	ctx := t.Context()
	original, copied := attachment(prefix+"-original", "a.example"), attachment(prefix+"-copy", "a.example")
	snapshot := ceph.Snapshot{Volume: original.Volume, Name: "monday"}
	must(t, v.Create(ctx, original.Volume, 8*mib, nil))
	client := attach(t, v, original)
	must(t, client.write("monday"))
	twice(t, func() error { return v.CreateSnapshot(ctx, snapshot) })
	must(t, client.write("tuesday"))

	must(t, v.Expand(ctx, original.Volume, 12*mib))
	must(t, v.Create(ctx, original.Volume, 8*mib, nil))
	wantSize(t, v, original.Volume, 12*mib)
	wantError(t, "delete an attached volume", v.Delete(ctx, original.Volume), ceph.ErrInUse)
	wantText(t, client, "tuesday")

	client.close()
	twice(t, func() error { return c.Admin.Release(ctx, original, true) })
	twice(t, func() error { return v.Delete(ctx, original.Volume) })
	_, err := v.Grant(ctx, original)
	wantError(t, "attach a deleted volume", err, ceph.ErrNotFound)
	wantError(t, "snapshot a deleted volume", v.CreateSnapshot(ctx, ceph.Snapshot{Volume: original.Volume, Name: "later"}), ceph.ErrNotFound)
	wantError(t, "copy a missing snapshot", v.Create(ctx, copied.Volume, mib, &ceph.Snapshot{Volume: original.Volume, Name: "later"}), ceph.ErrNotFound)

	poll.Until(t, cephtest.Timeout, "the copy has ended", func() bool {
		err = v.Create(ctx, copied.Volume, 16*mib, &snapshot)
		return !errors.Is(err, ceph.ErrCopying)
	}, poll.Every(time.Second))
	must(t, err)
	wantSize(t, v, copied.Volume, 16*mib)
	twice(t, func() error { return v.DeleteSnapshot(ctx, snapshot) })
	client = attach(t, v, copied)
	wantText(t, client, "monday")
	client.close()
	must(t, c.Admin.Release(ctx, copied, true))
	must(t, v.Delete(ctx, copied.Volume))

	left := c.Run(t, "rbd", "namespace", "ls", c.BlockPool.Name) + c.Run(t, "ceph", "config-key", "ls") + c.Run(t, "ceph", "auth", "ls")
	if _, shared := v.(ceph.FileSystem); shared {
		left += c.Run(t, "ceph", "fs", "subvolume", "ls", c.FileSystem.Name, "tripod")
	}
	if strings.Contains(left, original.Volume) || strings.Contains(left, copied.Volume) {
		t.Errorf("got remains of the deleted volumes in:\n%s", left)
	}
}

func testMissingPool(t *testing.T, v ceph.Volumes) {
	_, err := v.Size(t.Context(), "a")
	for i, err := range []error{err, v.Delete(t.Context(), "a"), v.DeleteSnapshot(t.Context(), ceph.Snapshot{Volume: "a", Name: "b"})} {
		if err == nil || errors.Is(err, ceph.ErrNotFound) || !strings.Contains(err.Error(), "missing") {
			t.Errorf("call %d: got %v, want an error that names the pool or file system", i, err)
		}
	}
}

func testSnapshotDeletedDuringCopy(t *testing.T, c *cephtest.Cluster) {
	ctx, pool, snapshot := t.Context(), c.BlockPool, ceph.Snapshot{Volume: "source", Name: "gone"}
	must(t, errors.Join(pool.Create(ctx, snapshot.Volume, mib, nil), pool.CreateSnapshot(ctx, snapshot)))
	err := interleave(t, "rbd", "cp", func() error { return pool.Create(ctx, "target", mib, &snapshot) }, func() {
		must(t, errors.Join(pool.DeleteSnapshot(ctx, snapshot), pool.CreateSnapshot(ctx, snapshot)))
	})
	wantError(t, "copy a snapshot that is replaced meanwhile", err, ceph.ErrNotFound)
	_, err = pool.Size(ctx, "target")
	wantError(t, "look for the copy", err, ceph.ErrNotFound)
}

func testInterruptedRemoval(t *testing.T, c *cephtest.Cluster) {
	namespace := c.BlockPool.Name + "/removing"
	c.Run(t, "rbd", "namespace", "create", namespace)
	c.Run(t, "rbd", "create", "--size=4G", "--image-feature=layering", namespace+"/deleted")
	remove := exec.CommandContext(t.Context(), "rbd", append(c.Admin.Options(), "--rbd-concurrent-management-ops=1", "rm", namespace+"/deleted")...)
	remove.Stdin = strings.NewReader(string(c.Admin.Key))
	progress, err := remove.StderrPipe()
	must(t, errors.Join(err, remove.Start()))
	_, err = bufio.NewReader(progress).ReadString('%')
	must(t, errors.Join(err, remove.Process.Kill()))
	if remove.Wait() == nil {
		t.Fatal("the removal was not interrupted")
	}
	poll.UntilNoError(t, cephtest.Timeout, "the volume is deleted, after the watch of the killed program has expired",
		func() error { return c.BlockPool.Delete(t.Context(), "removing") }, poll.Every(5*time.Second))
	if left := c.Run(t, "rbd", "namespace", "ls", c.BlockPool.Name); strings.Contains(left, "removing") {
		t.Errorf("got the namespaces %q, want the deleted volume's gone", left)
	}
}

func testUnfinishedCopy(t *testing.T, c *cephtest.Cluster) {
	c.Run(t, "rbd", "namespace", "create", c.BlockPool.Name+"/interrupted")
	c.Run(t, "rbd", "create", "--size=1M", c.BlockPool.Name+"/interrupted/partial-X")
	_, err := c.BlockPool.Grant(t.Context(), attachment("interrupted", "a"))
	wantError(t, "attach an unfinished copy", err, ceph.ErrNotFound)
	must(t, c.BlockPool.Create(t.Context(), "interrupted", mib+1, nil))
	wantSize(t, c.BlockPool, "interrupted", 2*mib)
	if got := strings.Fields(c.Run(t, "rbd", "ls", c.BlockPool.Name+"/interrupted")); !slices.Equal(got, []string{"data"}) {
		t.Errorf("got the images %q, want only data", got)
	}
}

func testWithdrawnDeletion(t *testing.T, v ceph.Volumes, prefix string) {
	volume, withdrawn := prefix+"-rescued", errors.New("withdrawn")
	must(t, v.Create(t.Context(), volume, mib, nil))
	ctx := cephapi.WithDeletionCheck(t.Context(), func(context.Context) error { return withdrawn })
	snapshot := ceph.Snapshot{Volume: volume, Name: "s"}
	must(t, v.CreateSnapshot(t.Context(), snapshot))
	wantError(t, "delete the snapshot", v.DeleteSnapshot(ctx, snapshot), withdrawn)
	wantError(t, "delete the volume", v.Delete(ctx, volume), withdrawn)
	wantSize(t, v, volume, mib)
}

func testSharedSnapshotDeletedDuringCopy(t *testing.T, c *cephtest.Cluster) {
	ctx, fs, snapshot := t.Context(), c.FileSystem, ceph.Snapshot{Volume: "shared-source", Name: "gone"}
	must(t, errors.Join(fs.Create(ctx, snapshot.Volume, mib, nil), fs.CreateSnapshot(ctx, snapshot)))
	err := interleave(t, "ceph", "resize", func() error { return fs.Create(ctx, "shared-target", mib, &snapshot) }, func() {
		_, err := fs.Size(ctx, "shared-target")
		wantError(t, "look for an unfinished copy", err, ceph.ErrNotFound)
		must(t, errors.Join(fs.DeleteSnapshot(ctx, snapshot), fs.CreateSnapshot(ctx, snapshot)))
	})
	wantError(t, "copy a snapshot that is replaced meanwhile", err, ceph.ErrNotFound)
	must(t, fs.Delete(ctx, "shared-target"))
	if left := c.Run(t, "ceph", "fs", "subvolume", "ls", fs.Name, "tripod"); strings.Contains(left, "shared-target") {
		t.Errorf("got the subvolumes %s, want the unfinished copy gone", left)
	}
}

func testFailedClone(t *testing.T, c *cephtest.Cluster) {
	ctx, fs, snapshot := t.Context(), c.FileSystem, ceph.Snapshot{Volume: "cloned", Name: "s"}
	must(t, errors.Join(fs.Create(ctx, snapshot.Volume, 2*mib, nil), fs.CreateSnapshot(ctx, snapshot)))
	c.Run(t, "ceph", "config", "set", "mgr", "mgr/volumes/snapshot_clone_delay", "30")
	defer c.Run(t, "ceph", "config", "rm", "mgr", "mgr/volumes/snapshot_clone_delay")
	c.Run(t, "ceph", "fs", "subvolume", "snapshot", "clone", fs.Name, "cloned", "s", "clone", "--group_name=tripod", "--target_group_name=tripod")
	c.Run(t, "ceph", "fs", "clone", "cancel", fs.Name, "clone", "--group_name=tripod")
	if err := fs.Create(ctx, "clone", mib, &snapshot); err == nil || !strings.Contains(err.Error(), "delete the PVC") {
		t.Errorf("got %v for a canceled clone, want an error with the next step", err)
	}
	poll.UntilNoError(t, cephtest.Timeout, "the deletion", func() error { return fs.Delete(ctx, "clone") }, poll.Every(time.Second))
	must(t, fs.Create(ctx, "clone", mib, &snapshot))
	wantSize(t, fs, "clone", 2*mib)
}

func testSettings(t *testing.T, c *cephtest.Cluster) {
	want := func(section, name, value string) {
		t.Helper()
		if got := strings.TrimSpace(c.Run(t, "ceph", "config", "get", section, name)); got != value {
			t.Errorf("got %s = %s, want %s", name, got, value)
		}
	}
	c.Run(t, "ceph", "config", "set", "osd.0", "osd_memory_target", "6442450944")
	c.Run(t, "ceph", "config", "set", "mds", "mds_max_snaps_per_dir", "200")
	twice(t, func() error { return c.Admin.ApplySettings(t.Context()) })
	want("osd.0", "osd_memory_target", "6442450944")
	want("mds", "mds_max_snaps_per_dir", "200")
	want("mon", "mon_data_avail_warn", "15")
	want("mon", "mon_memory_target", "1073741824")

	c.Run(t, "ceph", "config", "rm", "mon", "mon_data_avail_warn") // The operator prefers Ceph's default.
	must(t, c.Admin.ApplySettings(t.Context()))
	want("mon", "mon_data_avail_warn", "30")

	must(t, c.Admin.SetDiskMemory(t.Context(), 1, 6<<30))
	want("osd.1", "osd_memory_target", "5368709120")
}
