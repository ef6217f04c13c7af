package ceph

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"path"
	"strconv"
	"syscall"
)

// copyScript replaces `ceph fs subvolume snapshot clone`, which drops extended attributes, ACLs, special files, hard links
// and the fractions of times, and leaves the copy in the RADOS namespace of its source.
//
//go:embed file_system_copy.py
var copyScript string

// maxConcurrentCopies limits the leader's memory. Each copy is a CephFS client, with a cache of up to 200 MiB.
const maxConcurrentCopies = 4

var runningCopies = make(chan struct{}, maxConcurrentCopies)

// copySnapshot creates a volume with the contents of a snapshot, and at least that snapshot's quota.
func (f FileSystem) copySnapshot(ctx context.Context, from Snapshot, volume string, size int64) error {
	if err := from.check(); err != nil {
		return err
	}
	select {
	case runningCopies <- struct{}{}:
		defer func() { <-runningCopies }()
	case <-ctx.Done():
		return fmt.Errorf("wait for other copies: %w", ctx.Err())
	}
	if err := f.removeUnfinishedCopiesOf(ctx, volume); err != nil {
		return err
	}
	return f.withSession(ctx, volume, func(partial string) error { return f.fillAndRename(ctx, from, partial, volume, size) })
}

// fillAndRename sets the quota last, because the source may have exceeded its own.
func (f FileSystem) fillAndRename(ctx context.Context, from Snapshot, partial, volume string, size int64) error {
	if err := f.createSubvolume(ctx, partial); err != nil {
		return err
	}
	target, err := query[Location](ctx, f.Client, "ceph", f.command("subvolume info", partial)...)
	if err != nil {
		return err
	}
	copier, err := f.newScript(ctx, copyScript, partial, target.group())
	if err != nil {
		return err
	}
	out, err := runCopyStep(ctx, copier, "copy", from, partial, path.Base(target.Path))
	if err != nil {
		return err
	}
	var source struct {
		SnapshotID uint64
		Quota      int64
	}
	if err := json.Unmarshal([]byte(out), &source); err != nil {
		return fmt.Errorf("decode the result of the copy: %w", err)
	}
	if err := f.Client.ceph(ctx, f.command("subvolume resize", partial, strconv.FormatInt(max(size, source.Quota), 10))...); err != nil {
		return err
	}
	_, err = runCopyStep(ctx, copier, "publish", from, partial, strconv.FormatUint(source.SnapshotID, 10), volume)
	return err
}

func runCopyStep(ctx context.Context, copier script, step string, from Snapshot, args ...string) (string, error) {
	out, err := copier.run(ctx, step, append([]string{from.Volume, from.Name}, args...)...)
	if failedWith(err, syscall.ENOENT) {
		return "", snapshotNotFound(from)
	}
	if err != nil {
		return "", fmt.Errorf("copy the snapshot %s: %w", from, err)
	}
	return out, nil
}

// checkClone returns the error for an incomplete clone of Ceph's manager, with which Tripod 0.2.0 made its copies.
//
// A failed one is not replaced. It has the volume's name, so a deposed leader's late removal could hit the finished volume.
func (f FileSystem) checkClone(ctx context.Context, volume string) error {
	clone, err := query[struct{ Status struct{ State string } }](ctx, f.Client, "ceph", f.command("clone status", volume)...)
	if err != nil {
		return err
	}
	if state := clone.Status.State; state == "failed" || state == "canceled" {
		return fmt.Errorf("the copy that Ceph's manager has begun has the state %s: delete the PVC, and create it again", state)
	}
	return volumeError(volume, ErrCopying)
}
