//go:build system

package peer

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) { cephtest.Main(m) }

func TestProvisioning(t *testing.T) {
	cluster := cephtest.Start(t)
	c := connection{
		Monitors: map[string]netip.AddrPort{"host1": cluster.Admin.Monitors[0]}, User: cluster.Admin.User, Key: string(cluster.Admin.Key),
		BlockPool: cluster.BlockPool.Name, FileSystem: cluster.FileSystem.Name,
	}
	for _, pool := range []string{cephapi.Replicated, cephapi.Shared} {
		t.Run(pool+"-SnapshotOutlivesItsVolume", func(t *testing.T) { testSnapshot(t, c, pool) })
		t.Run(pool+"-TrashKeepsTheData", func(t *testing.T) { testTrash(t, c, pool) })
		t.Run(pool+"-BackupJobReachesOnlyItsVolume", func(t *testing.T) { testBackupJob(t, c, pool) })
		t.Run(pool+"-RestoreJobStartsEmpty", func(t *testing.T) { testRestoreJob(t, c, pool) })
	}
	t.Run("BackupJobGetsACopyOnRequest", func(t *testing.T) { testBackupFromCopy(t, cluster, c) })
	t.Run("LeaderIsolatesOldClones", func(t *testing.T) { testIsolation(t, cluster, c) })
}

func testSnapshot(t *testing.T, c connection, pool string) {
	ctx, source, copied, snapshot := t.Context(), pool+"-source", pool+"-copy", pool+"-snapshot"
	request := &csi.CreateVolumeRequest{CapacityRange: &csi.CapacityRange{RequiredBytes: 16 << 20}}
	_, err := c.createVolume(ctx, pool, source, request)
	must(t, err)
	taken, err := c.createSnapshot(ctx, pool, ceph.Snapshot{Volume: source, Name: snapshot})
	must(t, err)
	_, err = c.getVolume(ctx, pool+"/"+source)
	must(t, err)
	must(t, c.deleteVolume(ctx, pool, source, true))
	if _, err := c.getVolume(ctx, pool+"/"+source); !errors.Is(err, ceph.ErrNotFound) {
		t.Errorf("got %v for a deleted volume, want it missing", err)
	}
	handle := taken.GetSnapshot().GetSnapshotId()
	if list, err := c.listSnapshots(ctx, handle); err != nil || len(list.GetEntries()) != 1 || list.GetEntries()[0].GetSnapshot().GetSizeBytes() != 16<<20 {
		t.Fatalf("got the snapshots %v and error %v, want one of 16 MiB", list, err)
	}

	request.VolumeContentSource = &csi.VolumeContentSource{Type: &csi.VolumeContentSource_Snapshot{Snapshot: &csi.VolumeContentSource_SnapshotSource{SnapshotId: handle}}}
	create := func() error { _, err := c.createVolume(ctx, pool, copied, request); return err }
	poll.UntilNoError(t, cephtest.Timeout, "the copy", create)
	must(t, c.deleteSnapshot(ctx, snapshot))
	must(t, create()) // A new leader repeats the call after the snapshot is gone.
	if err := c.deleteVolume(ctx, pool, copied, true); status.Code(err) != codes.AlreadyExists {
		t.Errorf("%s: got %v, want the copy to count as data", disks.DeleteUntouched, err)
	}
	must(t, c.deleteVolume(ctx, pool, copied, false))
	if err := create(); !errors.Is(err, ceph.ErrNotFound) {
		t.Errorf("got %v without the snapshot, want an error instead of an empty volume", err)
	}
	must(t, c.deleteVolume(ctx, pool, copied, true))
	if records, err := c.client().VolumeRecords(ctx, pool); len(records) > 0 || err != nil {
		t.Errorf("got the records %v and error %v, want none", records, err)
	}
}

// unreachableVolumes behaves like a file system without a metadata server.
type unreachableVolumes struct{ ceph.Volumes }

func (unreachableVolumes) Size(context.Context, string) (int64, error) {
	return 0, context.DeadlineExceeded
}

func (unreachableVolumes) Delete(context.Context, string) error { return context.DeadlineExceeded }

func testTrash(t *testing.T, c connection, pool string) {
	ctx, name := t.Context(), "trash-"+pool
	volumes, err := c.pool(pool)
	must(t, err)
	client, binding := c.client(), disks.Binding{Claim: "shop/data"}
	create := func() error {
		_, err := c.createVolume(ctx, pool, name, &csi.CreateVolumeRequest{CapacityRange: &csi.CapacityRange{RequiredBytes: 16 << 20}})
		return err
	}
	expect := func(state string, exists, isTrashed, hasData bool) {
		t.Helper()
		_, recordErr := client.VolumeRecord(ctx, name)
		_, dataErr := volumes.Size(ctx, name)
		trash, err := client.TrashRecords(ctx, name)
		must(t, err)
		if exists != (recordErr == nil) || isTrashed != (trash[name].Claim == binding.Claim) || hasData != (dataErr == nil) {
			t.Fatalf("%s: got the record error %v, the data error %v and the trash %v", state, recordErr, dataErr, trash)
		}
	}
	must(t, create())
	must(t, c.moveToTrash(ctx, pool, name, binding))
	expect("deleted without data", false, false, false)

	must(t, create())
	must(t, client.MarkUsed(ctx, name))
	attachment := ceph.Attachment{Volume: name, ID: "0123456789abcdef", Node: "node1"}
	_, err = volumes.Grant(ctx, attachment)
	must(t, err)
	if err := c.moveToTrash(ctx, pool, name, binding); !errors.Is(err, ceph.ErrInUse) {
		t.Fatalf("got %v for an attached volume, want ErrInUse", err)
	}
	must(t, client.Release(ctx, attachment, true))
	must(t, c.moveToTrash(ctx, pool, name, binding))
	must(t, c.moveToTrash(ctx, pool, name, binding))
	expect("deleted", false, true, true)
	if err := client.EraseTrashed(ctx, unreachableVolumes{volumes}, name); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v for an erasure during an outage, want its error", err)
	}
	must(t, client.Undelete(ctx, volumes, name))
	must(t, client.EraseTrashed(ctx, volumes, name))
	expect("undeleted", true, false, true)

	must(t, c.moveToTrash(ctx, pool, name, binding))
	must(t, create())
	expect("requested again", true, false, true)

	must(t, c.moveToTrash(ctx, pool, name, binding))
	must(t, client.EraseTrashed(ctx, volumes, name))
	expect("erased", false, false, false)
	if err := client.Undelete(ctx, volumes, name); !errors.Is(err, ceph.ErrNotFound) {
		t.Errorf("got %v for an erased volume, want ErrNotFound", err)
	}
	poll.UntilNoError(t, cephtest.Timeout, "Ceph's free space", func() error {
		shortages, err := c.shortages(ctx)
		if err == nil && shortages[pool] != 0 {
			err = errors.New("an empty cluster lacks space")
		}
		return err
	})
}
