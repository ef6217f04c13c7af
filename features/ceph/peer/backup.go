package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const (
	jobCleanupTimeout = 30 * time.Second
	// copyWait is how long a request waits for the copy of a capture. The rest of the route's timeout is for the grant.
	copyWait = 10 * time.Second
)

// jobVolume is a volume that a running backup or restore job may use.
type jobVolume struct {
	node, handle, name string
	// capture names the snapshot of a backup. It is empty for a restore.
	capture    string
	record     ceph.VolumeRecord
	connection connection
	volumes    ceph.Volumes
	// ctx ends with the job.
	ctx    context.Context
	cancel context.CancelFunc
	// mu is held during a request of the node, so that the cleanup comes after it.
	mu         sync.Mutex
	attachment ceph.Attachment
	// snapshotFailed means that Ceph may still create the snapshot after the job has ended.
	snapshotFailed bool
	// copyDone is nil unless the node has asked for a copy of the capture. copyErr is valid once it is closed.
	copyDone chan struct{}
	copyErr  error
}

// jobVolumes has the volumes of the jobs that this peer has sent. A job ends with its leader, so they are not stored.
type jobVolumes struct {
	mu  sync.Mutex
	all []*jobVolume
}

func (j *jobVolumes) add(v *jobVolume) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.all = append(j.all, v)
}

func (j *jobVolumes) remove(v *jobVolume) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.all = slices.DeleteFunc(j.all, func(other *jobVolume) bool { return other == v })
}

// find returns a matching volume of a job that has not ended, or nil.
func (j *jobVolumes) find(match func(*jobVolume) bool) *jobVolume {
	j.mu.Lock()
	defer j.mu.Unlock()
	if i := slices.IndexFunc(j.all, func(v *jobVolume) bool { return v.ctx.Err() == nil && match(v) }); i >= 0 {
		return j.all[i]
	}
	return nil
}

// use calls f with a volume of one of a node's jobs.
func (j *jobVolumes) use(node, handle string, f func(*jobVolume) error) error {
	v := j.find(func(v *jobVolume) bool { return v.node == node && v.handle == handle })
	if v == nil {
		return fmt.Errorf("the node %s has no running backup or restore of the volume %q", node, handle)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if err := v.ctx.Err(); err != nil { // The cleanup may have run while this request waited.
		return fmt.Errorf("the job of the volume %q has ended: %w", handle, err)
	}
	return f(v)
}

// RunJob calls send, and lets a node use the job's volumes until that returns. It does not call send for a volume that has
// already been restored.
func (m *Manager) RunJob(ctx context.Context, node string, job sitebackup.Job, send func() error) error {
	if job.Restore != nil {
		return m.runRestore(ctx, node, job.Restore.Handle, send)
	}
	for _, entry := range job.Backup.Volumes {
		v, err := m.newJobVolume(ctx, node, entry.Handle)
		if err != nil {
			return err
		}
		v.capture = "backup-" + strings.ToLower(rand.Text())
		m.jobs.add(v)
		defer m.endJob(v)
		if err := v.connection.client().WriteCaptureRecord(ctx, v.capture, v.captureRecord()); err != nil {
			return err
		}
		if v.record.Pool != cephapi.Shared {
			continue
		}
		// A switch between the snapshot and its upload would show the reader an unfinished copy.
		if err := v.connection.fileSystem().SettleMigrations(ctx, v.name); err != nil {
			return err
		}
	}
	return send()
}

func (m *Manager) runRestore(ctx context.Context, node, handle string, send func() error) error {
	v, err := m.newJobVolume(ctx, node, handle)
	if err != nil {
		return err
	}
	defer m.endJob(v)
	if v.record.Restored {
		return nil
	}
	// As a change of the provisioner, this cannot overlap with the deletion of the volume.
	erase := &change{method: "the preparation of the volume", request: &csi.DeleteVolumeRequest{VolumeId: handle}}
	if _, err := m.Provisioner.await(ctx, v.name, erase, func(ctx context.Context) (proto.Message, error) {
		return nil, v.connection.eraseVolume(ctx, v.volumes, v.name)
	}); err != nil {
		return err
	}
	m.jobs.add(v)
	if err := send(); err != nil {
		return err
	}
	return v.connection.client().MarkRestored(ctx, v.name)
}

// eraseVolume replaces an unused volume with an empty one, because an earlier attempt may have written to it.
func (c connection) eraseVolume(ctx context.Context, volumes ceph.Volumes, name string) error {
	record, err := c.client().VolumeRecord(ctx, name)
	if err != nil {
		return err
	}
	if record.Used {
		return fmt.Errorf("the volume %s has been used, and a restore never overwrites data: delete the PVC, and repeat the restore", name)
	}
	if err := volumes.Revoke(ctx, name, ceph.AnyAttachment); err != nil {
		return err
	}
	if err := volumes.Delete(ctx, name); err != nil {
		return err
	}
	if err := volumes.Create(ctx, name, record.Size, nil); err != nil {
		return err
	}
	return c.finishVolume(ctx, volumes, name, &record, false)
}

// newJobVolume fails while Ceph has no quorum, so that no hook runs in vain. The caller must call endJob.
func (m *Manager) newJobVolume(ctx context.Context, node, handle string) (*jobVolume, error) {
	pool, name, err := cephapi.ParseHandle(handle)
	if err != nil {
		return nil, err
	}
	v := &jobVolume{node: node, handle: handle, name: name}
	if v.connection, err = m.connection(); err != nil {
		return nil, err
	}
	if v.volumes, err = v.connection.pool(pool); err != nil {
		return nil, err
	}
	if v.record, err = v.connection.client().VolumeRecord(ctx, name); err != nil {
		return nil, fmt.Errorf("%w: see `controld storage`", markNoAnswer(err))
	}
	if v.record.Pool != pool {
		return nil, fmt.Errorf("the volume %s is in the pool %s, not in %s: correct its PV", name, v.record.Pool, pool)
	}
	v.ctx, v.cancel = context.WithCancel(ctx)
	return v, nil
}

// endJob ends a node's access to a volume. After a failure, removeOldCaptures or the next attempt of the restore does that.
func (m *Manager) endJob(v *jobVolume) {
	v.cancel()
	m.jobs.remove(v)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.copyDone != nil {
		<-v.copyDone
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), jobCleanupTimeout)
	defer cancel()
	var err error
	switch {
	case v.snapshotFailed: // The record stays for removeOldCaptures.
		err = v.volumes.DeleteCapture(ctx, ceph.Snapshot{Volume: v.name, Name: v.capture})
	case v.capture != "":
		err = v.connection.deleteCapture(ctx, v.capture, v.captureRecord())
	case v.attachment.ID != "":
		err = v.volumes.Revoke(ctx, v.name, v.attachment.Is)
	}
	if err != nil {
		m.Log.Warn("cannot clean up in Ceph after a backup or restore", "volume", v.handle, "err", err)
	}
}

func (v *jobVolume) captureRecord() ceph.CaptureRecord {
	return ceph.CaptureRecord{Pool: v.record.Pool, Volume: v.name, Copied: v.copyDone != nil}
}

func (c connection) deleteCapture(ctx context.Context, name string, record ceph.CaptureRecord) error {
	volumes, err := c.pool(record.Pool)
	if err != nil {
		return err
	}
	if err := volumes.DeleteCapture(ctx, ceph.Snapshot{Volume: record.Volume, Name: name}); err != nil {
		return err
	}
	if record.Copied {
		if err := c.fileSystem().DeleteCaptureCopy(ctx, name); err != nil {
			return err
		}
	}
	return c.client().DeleteCaptureRecord(ctx, name)
}

// removeOldCaptures deletes the captures that belong to no job. Only the leader may call it.
func (m *Manager) removeOldCaptures(ctx context.Context, c connection) error {
	records, err := c.client().CaptureRecords(ctx)
	if err != nil {
		return err
	}
	for name, r := range records {
		if m.jobs.find(func(v *jobVolume) bool { return v.capture == name }) == nil {
			err = errors.Join(err, c.deleteCapture(ctx, name, r))
		}
	}
	return err
}

func (m *Manager) snapshotForJob(ctx context.Context, request cephapi.JobSnapshotRequest) error {
	return m.jobs.use(hostapi.CallingNode(ctx), request.Handle, func(v *jobVolume) error {
		if v.capture == "" {
			return fmt.Errorf("the volume %s is being restored, not backed up", v.name)
		}
		err := v.volumes.CreateSnapshot(v.ctx, ceph.Snapshot{Volume: v.name, Name: v.capture})
		v.snapshotFailed = v.snapshotFailed || err != nil
		return err
	})
}

func (m *Manager) attachForJob(ctx context.Context, request cephapi.JobAttachRequest) (result cephapi.JobAccess, err error) {
	err = m.jobs.use(hostapi.CallingNode(ctx), request.Handle, func(v *jobVolume) (err error) {
		if request.Copy && !m.awaitCopy(v) {
			result.Copying = true
			return nil
		}
		result, err = v.grant(request.ID)
		return err
	})
	return result, err
}

// awaitCopy starts the copy of a capture, and reports whether it has ended or is not needed. It requires v.mu.
func (m *Manager) awaitCopy(v *jobVolume) bool {
	if v.capture == "" || v.record.Pool != cephapi.Shared {
		return true
	}
	if v.copyDone == nil {
		v.copyDone = make(chan struct{})
		go func() {
			defer close(v.copyDone)
			if v.copyErr = v.copyCapture(); v.copyErr != nil && v.ctx.Err() == nil {
				m.Log.Warn("cannot copy a snapshot for a backup; the node reads the snapshot instead", "volume", v.handle, "err", v.copyErr)
			}
		}()
	}
	select {
	case <-v.copyDone:
		return true
	case <-time.After(copyWait):
		return false
	}
}

func (v *jobVolume) copyCapture() error {
	if err := v.connection.client().WriteCaptureRecord(v.ctx, v.capture, v.captureRecord()); err != nil {
		return err
	}
	return v.connection.fileSystem().CopyCapture(v.ctx, ceph.Snapshot{Volume: v.name, Name: v.capture})
}

// capturedVolume returns the volume whose snapshot the node reads. It requires v.mu.
func (v *jobVolume) capturedVolume() string {
	select {
	case <-v.copyDone:
		if v.copyErr == nil {
			return v.capture
		}
	default:
	}
	return v.name
}

// grant requires v.mu.
func (v *jobVolume) grant(id string) (_ cephapi.JobAccess, err error) {
	if v.attachment.ID != "" {
		return cephapi.JobAccess{}, fmt.Errorf("this job has already attached the volume %s", v.name)
	}
	var access ceph.Access
	if v.capture != "" {
		v.attachment = ceph.Attachment{Volume: v.capture, ID: id, Node: v.node}
		access, err = v.volumes.GrantCapture(v.ctx, v.capturedVolume(), v.attachment)
	} else {
		v.attachment = ceph.Attachment{Volume: v.name, ID: id, Node: v.node}
		access, err = v.volumes.Grant(v.ctx, v.attachment)
	}
	return cephapi.JobAccess{
		Access: cephapi.Access{Monitors: access.Monitors, User: access.User, Key: string(access.Key), Path: access.Path, FileSystem: v.connection.FileSystem},
		Volume: v.attachment.Volume, FSType: v.record.FSType,
	}, err
}
