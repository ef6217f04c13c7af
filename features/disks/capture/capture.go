package capture

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/freeze"
)

// group is the volumes of one capture.
type group struct {
	volumes []*volume
	freezer *freeze.Process // nil if no volume is in use
	// hookGuard thaws the mounted file systems that freezer does not have, in case a hook froze them. It may be nil.
	hookGuard *freeze.Process
}

// Capture captures all volumes at one instant, or none. A file system that BeforeFreeze froze stays frozen for the post
// hook, at most until the freeze timeout or Release.
func (d *Driver) Capture(ctx context.Context, req sitebackup.CaptureRequest) (sitebackup.Capture, error) {
	g := new(group)
	c, err := d.capture(ctx, g, req)
	if errors.Is(err, freeze.ErrTimeout) {
		err = fmt.Errorf("the volumes cannot be captured within backupFreezeTimeout (%v): raise it in controld.yaml on one peer and run `systemctl reload controld`, stop and start their pods while the kernel module dm-snapshot is available, "+
			"or write a dump with a backup hook and annotate the PVC with %s=true", req.FreezeTimeout, sitebackup.LiveCopyAnnotation)
	}
	if err != nil {
		return sitebackup.Capture{}, errors.Join(err, g.release(ctx))
	}
	return c, nil
}

func (d *Driver) capture(ctx context.Context, g *group, req sitebackup.CaptureRequest) (c sitebackup.Capture, err error) {
	inUse, err := d.prepare(ctx, g, req)
	if err != nil {
		return c, err
	}
	roots, pausePods := freezeTargets(inUse)
	if len(inUse) > 0 {
		if g.freezer, err = freeze.Start(ctx, d.dir, roots, d.systemdScope, d.log); err != nil {
			return c, err
		}
	}
	if req.BeforeFreeze != nil {
		if err := d.startHookGuard(ctx, g, roots); err != nil {
			return c, err
		}
		if err := req.BeforeFreeze(ctx); err != nil {
			return c, err
		}
	}
	busy, err := flushBeforeFreeze(inUse, (*volume).flush)
	if err != nil {
		return c, err
	}
	for _, v := range busy {
		g.freezer.Skip(v.root.Device)
		v.view.MountID = ""
	}
	if !pausePods && (len(busy) == 0 || len(inUse) == 1) {
		req.Cgroups = nil
	}
	c.Time = time.Now()
	if len(inUse) > 0 {
		err := g.freezer.During(ctx, req.Cgroups, req.FreezeTimeout, func(ctx context.Context) error {
			return inParallel(inUse, func(v *volume) error { return v.take(ctx) })
		})
		if err != nil {
			return c, err
		}
		c.Pause = time.Since(c.Time)
	}
	live := false
	for _, v := range g.volumes {
		v.unlockSource()
		live = live || v.copy == nil
	}
	if req.AfterThaw != nil && !live {
		req.AfterThaw()
		if err := g.closeHookGuard(); err != nil { // It would keep the devices in use during the upload.
			return c, err
		}
	}
	err = inParallel(g.volumes, func(v *volume) error { return v.openView(ctx) })
	for _, v := range g.volumes {
		c.Views = append(c.Views, v.view)
	}
	c.Release = g.release
	return c, err
}

// prepare locks all volumes and copies the unused ones, which the locks keep unchanged. It returns those that must be
// copied during the freeze.
func (d *Driver) prepare(ctx context.Context, g *group, req sitebackup.CaptureRequest) (inUse []*volume, err error) {
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return nil, err
	}
	var unused []*volume
	for _, r := range req.Volumes {
		v, err := d.lockVolume(ctx, r.Handle)
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", r.Handle, err)
		}
		g.volumes = append(g.volumes, v)
		if err := v.prepare(ctx, r.Live); err != nil {
			return nil, fmt.Errorf("volume %s: %w", r.Handle, err)
		}
		switch {
		case v.needsFreeze() && v.estimate/3 > req.FreezeTimeout: // The disk is faster once the pod has stopped writing.
			return nil, freeze.ErrTimeout
		case v.needsFreeze():
			inUse = append(inUse, v)
		case v.copy != nil:
			unused = append(unused, v)
		}
	}
	return inUse, inParallel(unused, func(v *volume) error { return v.take(ctx) })
}

// freezeTargets returns the file systems to freeze, and whether the pods must be paused too.
func freezeTargets(inUse []*volume) (roots []*blockdev.Root, pausePods bool) {
	for _, v := range inUse {
		switch {
		case v.raw():
			pausePods = true
		case v.source.SelfFreezing:
			pausePods = pausePods || len(inUse) > 1
		default:
			roots = append(roots, v.root)
		}
	}
	return roots, pausePods
}

// startHookGuard starts a freeze process that freezes nothing. Like any other, it thaws its file systems when noded dies.
func (d *Driver) startHookGuard(ctx context.Context, g *group, guarded []*blockdev.Root) (err error) {
	var roots []*blockdev.Root
	for _, v := range g.volumes {
		if v.root == nil || slices.Contains(guarded, v.root) {
			continue
		}
		root, err := v.root.Clone() // With a live volume, the process lasts for the upload, during which the pod may end.
		if err != nil {
			return err
		}
		defer root.Close()
		roots = append(roots, root)
	}
	if len(roots) > 0 {
		g.hookGuard, err = freeze.Start(ctx, d.dir, roots, d.systemdScope, d.log)
	}
	return err
}

func (g *group) closeHookGuard() error {
	if g.hookGuard == nil {
		return nil
	}
	return g.hookGuard.Close()
}

func (g *group) release(ctx context.Context) error {
	err := g.closeHookGuard()
	if g.freezer != nil {
		err = errors.Join(err, g.freezer.Close())
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	err = errors.Join(err, inParallel(g.volumes, func(v *volume) error { return v.release(ctx) }))
	*g = group{}
	return err
}

func inParallel(volumes []*volume, f func(*volume) error) error {
	errs := make([]error, len(volumes))
	var wg sync.WaitGroup
	for i, v := range volumes {
		wg.Go(func() {
			if err := f(v); err != nil {
				errs[i] = fmt.Errorf("volume %s: %w", v.handle, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}
