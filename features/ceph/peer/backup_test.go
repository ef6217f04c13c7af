//go:build system

package peer

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/ceph/cephtest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

type plainKeyring struct{ store.Proposer }

func (plainKeyring) Encrypt(_ string, plain []byte) ([]byte, error)  { return plain, nil }
func (plainKeyring) Decrypt(_ string, stored []byte) ([]byte, error) { return stored, nil }

// newLeader returns a Manager that knows only the connection.
func newLeader(t *testing.T, c connection) *Manager {
	local := store.New(store.Options{})
	stored := records.Store{Local: local, Proposer: store.NewLocal(local)}
	m := New(&feature.Peer{Log: slog.New(slog.NewTextHandler(t.Output(), nil))}, &secretstore.Store{Records: stored, Keyring: plainKeyring{stored}})
	c.version.Key = connectionKey
	must(t, m.save(t.Context(), &c))
	return m
}

func newVolume(t *testing.T, c connection, pool, name string) (handle string) {
	created, err := c.createVolume(t.Context(), pool, name, &csi.CreateVolumeRequest{CapacityRange: &csi.CapacityRange{RequiredBytes: 16 << 20}})
	must(t, err)
	return created.GetVolume().GetVolumeId()
}

func wantNoAccess(t *testing.T, c connection, node string) {
	t.Helper()
	all, err := c.client().Attachments(t.Context())
	must(t, err)
	for a, revoked := range all {
		if a.Node == node && !revoked {
			t.Errorf("got the attachment %s after its job, want none", a)
		}
	}
}

func testBackupJob(t *testing.T, c connection, pool string) {
	m, name := newLeader(t, c), "backed-up-"+pool
	handle, ctx := newVolume(t, c, pool, name), hostapi.WithCallingNode(t.Context(), "n1")
	attach := func(ctx context.Context, handle string) error {
		_, err := m.attachForJob(ctx, cephapi.JobAttachRequest{Handle: handle, ID: "one"})
		return err
	}
	wantCaptures := func(want int) {
		t.Helper()
		if got, err := c.client().CaptureRecords(ctx); len(got) != want || err != nil {
			t.Errorf("got the captures %v and error %v, want %d", got, err, want)
		}
	}
	must(t, c.client().WriteCaptureRecord(ctx, "backup-of-an-earlier-leader", ceph.CaptureRecord{Pool: pool, Volume: name}))
	job := sitebackup.Job{Backup: &sitebackup.BackupJob{Volumes: []sitebackup.BackupVolume{{CaptureVolume: sitebackup.CaptureVolume{Handle: handle}}}}}
	must(t, m.RunJob(ctx, "n1", job, func() error {
		must(t, m.snapshotForJob(ctx, cephapi.JobSnapshotRequest{Handle: handle}))
		must(t, m.removeOldCaptures(ctx, c))
		wantCaptures(1)
		wantText(t, "another node", errorText(attach(hostapi.WithCallingNode(ctx, "n2"), handle)), "has no running backup")
		wantText(t, "another volume", errorText(attach(ctx, handle+"-2")), "has no running backup")
		return attach(ctx, handle)
	}))
	wantText(t, "after the job", errorText(attach(ctx, handle)), "has no running backup")
	wantCaptures(0)
	wantNoAccess(t, c, "n1")
	must(t, c.deleteVolume(ctx, pool, name, true))
}

func testBackupFromCopy(t *testing.T, cluster *cephtest.Cluster, c connection) {
	m, ctx := newLeader(t, c), hostapi.WithCallingNode(t.Context(), "n1")
	handle := newVolume(t, c, cephapi.Shared, "denied")
	job := sitebackup.Job{Backup: &sitebackup.BackupJob{Volumes: []sitebackup.BackupVolume{{CaptureVolume: sitebackup.CaptureVolume{Handle: handle}}}}}
	backUp := func() (path string) {
		must(t, m.RunJob(ctx, "n1", job, func() (err error) {
			must(t, m.snapshotForJob(ctx, cephapi.JobSnapshotRequest{Handle: handle}))
			access := cephapi.JobAccess{Copying: true}
			for access.Copying && err == nil {
				access, err = m.attachForJob(ctx, cephapi.JobAttachRequest{Handle: handle, ID: "one", Copy: true})
			}
			path = access.Path
			return err
		}))
		must(t, m.removeOldCaptures(ctx, c)) // The job's own cleanup has a time limit.
		if got := cluster.Run(t, "ceph", "fs", "subvolume", "ls", c.FileSystem, "tripod"); strings.Contains(got, "backup-") {
			t.Errorf("got the subvolumes %s after the job, want no copy", got)
		}
		return path
	}
	wantText(t, "the node's path", backUp(), "/tripod/backup-")

	at, err := c.fileSystem().Locate(ctx, "denied")
	must(t, err)
	cluster.Run(t, "ceph", "auth", "caps", "client.tripod-copy."+c.FileSystem, "mon", "allow r")
	wantText(t, "the node's path after a failed copy", backUp(), at.Path)
	must(t, c.client().DeleteCommandUsers(ctx))
	must(t, c.deleteVolume(ctx, cephapi.Shared, "denied", true))
}

func testRestoreJob(t *testing.T, c connection, pool string) {
	name, used := "restored-"+pool, "used-"+pool
	handle, ctx := newVolume(t, c, pool, name), hostapi.WithCallingNode(t.Context(), "n1")
	// identity changes when the volume is replaced.
	identity := func() string {
		if pool == cephapi.Shared {
			record, err := c.client().VolumeRecord(ctx, name)
			must(t, err)
			return record.Location.Path
		}
		info, err := cephtest.Run(t, c.client(), "rbd", "info", c.BlockPool+"/"+name+"/data")
		must(t, err)
		_, rest, _ := strings.Cut(info, "block_name_prefix: ")
		return strings.Fields(rest)[0]
	}
	var written []string
	restore := func(handle, id string, result error) error {
		m := newLeader(t, c)
		return m.RunJob(ctx, "n1", sitebackup.Job{Restore: &sitebackup.RestoreJob{Handle: handle}}, func() error {
			_, err := m.attachForJob(ctx, cephapi.JobAttachRequest{Handle: handle, ID: id})
			must(t, err)
			written = append(written, identity())
			return result
		})
	}
	wantText(t, "a failed attempt", errorText(restore(handle, "one", errors.New("interrupted"))), "interrupted")
	must(t, restore(handle, "two", nil))
	must(t, restore(handle, "three", nil))
	if len(written) != 2 || written[0] == written[1] || identity() != written[1] {
		t.Errorf("the jobs wrote to %q, want a new volume for the second, and no third job", written)
	}
	wantNoAccess(t, c, "n1")

	usedHandle := newVolume(t, c, pool, used)
	must(t, c.client().MarkUsed(ctx, used))
	wantText(t, "a used volume", errorText(restore(usedHandle, "four", nil)), "never overwrites data")
	must(t, errors.Join(c.deleteVolume(ctx, pool, name, false), c.deleteVolume(ctx, pool, used, false)))
}
