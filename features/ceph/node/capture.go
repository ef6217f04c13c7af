package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/freeze"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// Capture reads snapshots, also for a volume that is marked as live. A snapshot is atomic, so only the pods of several volumes
// are paused. No file system is frozen, because that could not be undone while Ceph is unavailable.
func (d backupDriver) Capture(ctx context.Context, request sitebackup.CaptureRequest) (c sitebackup.Capture, err error) {
	closeGuard, err := d.startHookGuard(ctx, request.Volumes)
	if err != nil {
		return c, err
	}
	if c.Time, c.Pause, err = d.takeSnapshots(ctx, request); err != nil {
		closeGuard()
		return c, err
	}
	if request.AfterThaw != nil {
		request.AfterThaw()
	}
	closeGuard()
	var opened []jobVolume
	c.Release = func(ctx context.Context) error {
		for _, v := range opened {
			v.close(ctx)
		}
		opened = nil
		return nil
	}
	for _, volume := range request.Volumes {
		v, err := d.open(ctx, cephapi.JobAttachRequest{Handle: volume.Handle, Copy: volume.Copy}, "ro")
		if err != nil {
			return sitebackup.Capture{}, errors.Join(err, c.Release(ctx))
		}
		opened = append(opened, v)
		if v.Pool == cephapi.Shared {
			if err := v.mountSnapshot(ctx); err != nil {
				return sitebackup.Capture{}, errors.Join(err, c.Release(ctx))
			}
		}
		v.view.Method = sitebackup.MethodSnapshot
		c.Views = append(c.Views, v.view)
	}
	return c, nil
}

// startHookGuard starts a freeze process that freezes nothing. It thaws what a hook has frozen when it is closed, or when
// noded dies. closeGuard does not wait for that, because a thaw hangs while Ceph is unavailable.
func (d backupDriver) startHookGuard(ctx context.Context, volumes []sitebackup.CaptureVolume) (closeGuard func(), _ error) {
	attachments, err := d.podAttachments(volumes)
	if err != nil {
		return nil, err
	}
	var roots []*blockdev.Root
	for _, a := range attachments {
		root, err := a.openRoot()
		if err != nil {
			return nil, err
		}
		if root != nil {
			defer root.Close()
			roots = append(roots, root)
		}
	}
	if len(roots) == 0 {
		return func() {}, nil
	}
	guard, err := freeze.Start(ctx, d.jobDir(), roots, true, d.log)
	if err != nil {
		return nil, err
	}
	return func() {
		go func() {
			if err := guard.Close(); err != nil {
				d.log.Warn("cannot thaw a volume after its hooks", "err", err)
			}
		}()
	}, nil
}

// openRoot returns nil for CephFS, which cannot be frozen, for a raw block volume, and after an unmount.
func (a *attachment) openRoot() (*blockdev.Root, error) {
	if a.Pool != cephapi.Replicated {
		return nil, nil
	}
	table, err := mounts.Table(a.Target)
	if err != nil || len(table) == 0 {
		return nil, err
	}
	return blockdev.OpenRoot(unix.Mkdev(uint32(table[0].Major), uint32(table[0].Minor)))
}

// takeSnapshots returns when the pods are no longer paused.
func (d backupDriver) takeSnapshots(ctx context.Context, request sitebackup.CaptureRequest) (start time.Time, pause time.Duration, err error) {
	var freezer *freeze.Process
	if len(request.Volumes) > 1 && len(request.Cgroups) > 0 {
		if err := os.MkdirAll(d.jobDir(), 0o700); err != nil {
			return start, 0, err
		}
		if freezer, err = freeze.Start(ctx, d.jobDir(), nil, true, d.log); err != nil {
			return start, 0, err
		}
		defer func() { err = errors.Join(err, freezer.Close()) }()
	}
	if request.BeforeFreeze != nil {
		if err := request.BeforeFreeze(ctx); err != nil {
			return start, 0, err
		}
	}
	// The time limit also bounds how long the pods wait for their post hooks.
	timeout := fmt.Errorf("the snapshots in Ceph took longer than backupFreezeTimeout (%v): see `controld storage`, or raise it in controld.yaml on one peer and run `systemctl reload controld`", request.FreezeTimeout)
	limited, cancel := context.WithTimeout(ctx, request.FreezeTimeout)
	defer cancel()
	snapshot := func(ctx context.Context) error {
		var snapshots errgroup.Group
		for _, v := range request.Volumes {
			snapshots.Go(func() error {
				return hostapi.Do(ctx, d.leader, cephapi.JobSnapshotRoute, cephapi.JobSnapshotRequest{Handle: v.Handle})
			})
		}
		return snapshots.Wait()
	}
	err = d.flushPodVolumes(limited, request.Volumes)
	switch start = time.Now(); {
	case err != nil:
	case freezer == nil:
		err = snapshot(limited)
	default:
		err = freezer.During(limited, request.Cgroups, request.FreezeTimeout, snapshot)
		pause = time.Since(start)
	}
	if err != nil && errors.Is(limited.Err(), context.DeadlineExceeded) {
		err = timeout
	}
	return start, pause, err
}

// flushPodVolumes makes the snapshots include what a pre hook has written without fsync.
func (d backupDriver) flushPodVolumes(ctx context.Context, volumes []sitebackup.CaptureVolume) error {
	attachments, err := d.podAttachments(volumes)
	if err != nil {
		return err
	}
	for _, a := range attachments {
		if err := a.flush(ctx); err != nil {
			return fmt.Errorf("flush the volume %s: %w", a.Volume, err)
		}
	}
	return nil
}

// podAttachments returns the attachments through which this node's pods use the volumes.
func (d backupDriver) podAttachments(volumes []sitebackup.CaptureVolume) ([]attachment, error) {
	all, err := d.list()
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(a attachment) bool {
		isWanted := func(v sitebackup.CaptureVolume) bool { return v.Handle == a.Pool+"/"+a.Volume }
		return !a.Ready || a.Closing || !slices.ContainsFunc(volumes, isWanted)
	}), nil
}

// mountSnapshot covers a shared volume's current files with those of the attachment's snapshot.
// Child processes do that, because a thread that waits for ceph-fuse cannot be killed.
func (a *attachment) mountSnapshot(ctx context.Context) error {
	parent, pattern := filepath.Split(filepath.Join(a.Target, ceph.CapturePattern(a.Volume)))
	out, err := hosttool.Tool{Name: "ls", Package: "coreutils"}.Run(ctx, "-f", "-1", "--literal", "--", parent)
	if err != nil {
		return fmt.Errorf("look for the snapshot %s: %w", a.Volume, err)
	}
	names := slices.DeleteFunc(strings.Split(out, "\n"), func(name string) bool {
		matches, _ := filepath.Match(pattern, name) // The pattern is valid.
		return !matches
	})
	if len(names) != 1 {
		return fmt.Errorf("the snapshot %s is missing from the volume: repeat the backup", a.Volume)
	}
	_, err = mountTool.Run(ctx, "--no-canonicalize", "--rbind", parent+names[0], a.Target)
	return err
}
