package ceph

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/internal/ceph"
	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/disks/freeze"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/sitebackup"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// Capture reads snapshots, also for a volume that is marked as live. A snapshot is atomic, so only the pods of several volumes
// are paused. No file system is frozen, because that could not be undone while Ceph is unavailable.
func (d backupDriver) Capture(ctx context.Context, request sitebackup.CaptureRequest) (c sitebackup.Capture, err error) {
	if c.Time, c.Pause, err = d.takeSnapshots(ctx, request); err != nil {
		return c, err
	}
	if request.AfterThaw != nil {
		request.AfterThaw()
	}
	var opened []jobVolume
	c.Release = func(ctx context.Context) error {
		for _, v := range opened {
			v.close(ctx)
		}
		opened = nil
		return nil
	}
	for _, volume := range request.Volumes {
		v, err := d.open(ctx, volume.Handle, "ro")
		if err == nil {
			if opened = append(opened, v); v.Pool == cephapi.Shared {
				err = v.mountSnapshot()
			}
		}
		if err != nil {
			return sitebackup.Capture{}, errors.Join(err, c.Release(ctx))
		}
		v.view.Method = sitebackup.MethodSnapshot
		c.Views = append(c.Views, v.view)
	}
	return c, nil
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
	timeout := fmt.Errorf("the snapshots in Ceph took longer than backupFreezeTimeout (%v): see `controld storage`, or raise it in controld.yaml", request.FreezeTimeout)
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
	all, err := d.list()
	for _, a := range all {
		if a.Ready && !a.Closing && slices.ContainsFunc(volumes, func(v sitebackup.CaptureVolume) bool { return v.Handle == a.Pool+"/"+a.Volume }) {
			if err := a.flush(ctx); err != nil {
				return fmt.Errorf("flush the volume %s: %w", a.Volume, err)
			}
		}
	}
	return err
}

// mountSnapshot covers a shared volume's current files with those of the attachment's snapshot.
func (a *attachment) mountSnapshot() error {
	dirs, _ := filepath.Glob(filepath.Join(a.Target, ceph.CapturePattern(a.Volume))) // The pattern is valid.
	if len(dirs) != 1 {
		return fmt.Errorf("the snapshot %s is missing from the volume: repeat the backup", a.Volume)
	}
	return mounts.Bind(dirs[0], a.Target, true)
}
