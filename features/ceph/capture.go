package ceph

import (
	"context"
	"crypto/rand"
	"fmt"
)

// A capture is a snapshot that a backup reads. The snapshot's name must be unique in the Ceph cluster, because the reader's
// Attachment has it in place of a volume's name. The attachments of the volume and of its capture therefore never revoke
// each other. They do not keep the volume from being deleted, so the leader's holds must.

const capturePrefix = "tripod/captures/"

// CaptureRecord describes a capture. It is written before the snapshot is created, and deleted after the snapshot.
type CaptureRecord struct {
	Format int    `json:"format"`
	Pool   string `json:"pool"`
	Volume string `json:"volume"`
	// Copied is set before CopyCapture is called.
	Copied bool `json:"copied,omitempty"`
}

// CaptureRecords returns the records of all captures by the names of their snapshots.
func (c Client) CaptureRecords(ctx context.Context) (map[string]CaptureRecord, error) {
	records, _, err := readRecords[CaptureRecord](ctx, c, capturePrefix, "")
	return records, err
}

// WriteCaptureRecord writes a capture's record.
func (c Client) WriteCaptureRecord(ctx context.Context, name string, record CaptureRecord) error {
	record.Format = recordFormat
	return writeRecord(ctx, c, capturePrefix+name, record)
}

// DeleteCaptureRecord deletes a capture's record if it exists.
func (c Client) DeleteCaptureRecord(ctx context.Context, name string) error {
	return c.ceph(ctx, "config-key", "rm", capturePrefix+name)
}

// AnyAttachment matches every attachment.
func AnyAttachment(Attachment) bool { return true }

// GrantCapture implements Volumes. The node gets a writable clone in a namespace of its own, so that it can replay a journal.
func (p BlockPool) GrantCapture(ctx context.Context, volume string, a Attachment) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	if err := checkLocation(p.Name, volume); err != nil {
		return Access{}, err
	}
	if err := p.cloneCapture(ctx, volume, a.Volume); err != nil {
		return Access{}, fmt.Errorf("clone the snapshot of the volume %s: %w", volume, err)
	}
	user, err := p.Client.createUser(ctx, a, blockMonitorCaps, "osd",
		fmt.Sprintf("profile rbd pool=%[1]q namespace=%[2]q, profile rbd-read-only pool=%[1]q namespace=%[3]q", p.Name, a.Volume, volume))
	return Access{Client: user, Path: p.path(a.Volume, dataImage)}, err
}

// cloneCapture clones a volume's capture into the namespace that has the capture's name.
func (p BlockPool) cloneCapture(ctx context.Context, volume, capture string) error {
	if err := p.createNamespace(ctx, capture); err != nil {
		return err
	}
	snapshot, partial := p.path(volume, dataImage)+"@"+capture, p.path(capture, partialPrefix+rand.Text())
	// Format 2 needs no protected snapshot.
	if err := p.Client.rbd(ctx, "--rbd-default-clone-format=2", "clone", imageFeatures, snapshot, partial); err != nil {
		return err
	}
	return p.Client.rbd(ctx, "rename", partial, p.path(capture, dataImage))
}

// DeleteCapture implements Volumes.
func (p BlockPool) DeleteCapture(ctx context.Context, s Snapshot) error {
	if err := p.Revoke(ctx, s.Name, AnyAttachment); err != nil {
		return err
	}
	if err := p.Delete(ctx, s.Name); err != nil {
		return err
	}
	return p.DeleteSnapshot(ctx, s)
}

// GrantCapture implements Volumes. The node mounts the volume, and finds the snapshot with CapturePattern.
func (f FileSystem) GrantCapture(ctx context.Context, volume string, a Attachment) (Access, error) {
	if err := a.check(); err != nil {
		return Access{}, err
	}
	at, err := f.Locate(ctx, volume)
	if err != nil {
		return Access{}, err
	}
	user, err := f.Client.createUser(ctx, a, "allow r fsname="+f.Name, "mds", fmt.Sprintf("allow r fsname=%s path=%q", f.Name, at.Path),
		"osd", fmt.Sprintf("allow r pool=%q namespace=%q", at.Pool, at.Namespace))
	return Access{Client: user, Path: at.Path}, err
}

// captureCopySlot admits one copy of a capture at a time. Concurrent ones would each count on the same room, and could fill Ceph.
var captureCopySlot = make(chan struct{}, 1)

// CopyCapture copies a capture to a subvolume that has the capture's name. GrantCapture accepts that name in place of the volume's.
//
// Up to Ceph 17, a user that is limited to a path is denied the files of a snapshot whose directory has since been deleted (Ceph's
// bug 66828). The right to those files would include the deleted directories of all volumes. Nothing is deleted in the copy.
func (f FileSystem) CopyCapture(ctx context.Context, s Snapshot) error {
	select {
	case captureCopySlot <- struct{}{}:
		defer func() { <-captureCopySlot }()
	case <-ctx.Done():
		return fmt.Errorf("wait for the copy of another snapshot: %w", ctx.Err())
	}
	source, err := f.subvolume(ctx, s.Volume)
	if err != nil {
		return err
	}
	if err := f.Client.checkRoom(ctx, source.Pool, source.UsedBytes); err != nil {
		return err
	}
	if err := f.copySnapshot(ctx, s, s.Name, max(source.UsedBytes, 1)); err != nil {
		return err
	}
	return f.CreateSnapshot(ctx, Snapshot{Volume: s.Name, Name: s.Name})
}

// DeleteCaptureCopy deletes a capture's copy, finished or not. Call it after DeleteCapture, when no copy can finish anymore.
func (f FileSystem) DeleteCaptureCopy(ctx context.Context, name string) error {
	if err := f.DeleteSnapshot(ctx, Snapshot{Volume: name, Name: name}); err != nil {
		return err
	}
	return f.Delete(ctx, name)
}

// CapturePattern matches a capture's directory below the mount point of a FileSystem's volume. The snapshot belongs to the
// parent of the mounted directory, so CephFS appends that parent's inode number to its name.
func CapturePattern(name string) string { return ".snap/_" + name + "_*" }

// DeleteCapture implements Volumes. It revokes first, so that a reader gets errors instead of missing files.
func (f FileSystem) DeleteCapture(ctx context.Context, s Snapshot) error {
	if err := f.Revoke(ctx, s.Name, AnyAttachment); err != nil {
		return err
	}
	return f.DeleteSnapshot(ctx, s)
}
