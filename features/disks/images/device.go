package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/features/disks/mapper"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// device is the open device of an attached volume. In a pool without reflinks, pods use a mapping on top of the loop
// device, which allows snapshots for backups.
type device struct {
	*os.File // the device that pods use
	loop     *loop.Device
	mapping  *mapper.Device // nil if the loop device has none
}

// findDevice returns the device of an image file, or nil if it is not attached.
func findDevice(image *os.File) (*device, error) {
	l, err := loop.Find(image)
	if l == nil {
		return nil, err
	}
	d, err := deviceOn(l)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return d, nil
}

// deviceOn looks for the mapping of a loop device. Closing the result closes l too.
func deviceOn(l *loop.Device) (*device, error) {
	mapping, err := mapper.Find(l.File)
	if err != nil {
		return nil, err
	}
	d := &device{File: l.File, loop: l, mapping: mapping}
	if mapping == nil {
		return d, nil
	}
	// After a rollback, 0.2.0 gives the loop device of a raw volume to a new pod, although the mapping still exists.
	bypassed, err := isPublished(l)
	if err != nil {
		return nil, errors.Join(err, mapping.Close())
	}
	if !bypassed {
		d.File = mapping.File
	}
	return d, nil
}

// isPublished reports whether the loop device's own node is mounted for a pod.
func isPublished(l *loop.Device) (bool, error) {
	if !l.Held() {
		return false, nil
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return m.FSType != "devtmpfs" || m.Root != "/"+filepath.Base(l.Name()), false
	})
	if err != nil {
		return false, fmt.Errorf("read the mount table: %w", err)
	}
	return len(mounts) > 0, nil
}

// isMapped reports whether all writes pass through the mapping.
func (d *device) isMapped() bool { return d.File != d.loop.File }

func (d *device) Close() error {
	if d.mapping == nil {
		return d.loop.Close()
	}
	return errors.Join(d.mapping.Close(), d.loop.Close())
}

func (d *device) Number() (major, minor uint32, err error) {
	number, err := blockdev.Number(d.File)
	return unix.Major(number), unix.Minor(number), err
}

// holdMu keeps tidy from releasing a mapping between the two steps of Hold, which runs without the volume's lock.
var holdMu sync.Mutex

// Hold records its setting in the loop device. If the process dies between the steps, tidy releases the mapping.
func (d *device) Hold(stay bool) error {
	if d.mapping == nil {
		return d.loop.Hold(stay)
	}
	holdMu.Lock()
	defer holdMu.Unlock()
	if stay {
		if err := d.mapping.Hold(context.Background(), true); err != nil {
			return err
		}
		return d.loop.Hold(true)
	}
	if err := d.loop.Hold(false); err != nil {
		return err
	}
	return d.mapping.Hold(context.Background(), false)
}

func (d *device) Grow() error {
	if err := d.loop.Grow(); err != nil || d.mapping == nil {
		return err
	}
	return d.mapping.Fit(context.Background())
}

func (d *device) mounts() ([]*mountinfo.Info, error) {
	number, err := blockdev.Number(d.File)
	if err != nil {
		return nil, err
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return !blockdev.IsMountOf(m, number), false })
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return mounts, nil
}

// wantsMappings reports whether newly attached volumes get a mapping. Reflinks make snapshots without one.
func (p *Pool) wantsMappings() bool { return p.checkReflink() != nil && mapper.Available() == nil }

// addMapping maps a locked volume, unless a pod uses its loop device already.
func (p *Pool) addMapping(ctx context.Context, name string, d *device) error {
	if d.mapping != nil {
		return d.mapping.Fit(ctx) // Its creation or expansion may have been interrupted.
	}
	if d.loop.Held() || !p.wantsMappings() {
		return nil
	}
	if mounts, err := d.mounts(); err != nil || len(mounts) > 0 {
		return err
	}
	// The kernel may still be removing the previous mapping.
	retry, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	var err error
	delay.Until(retry, 50*time.Millisecond, func() bool {
		d.mapping, err = mapper.Create(ctx, d.loop.File)
		return err == nil
	})
	if err != nil {
		p.cfg.Log.Warn("cannot attach a volume through the device mapper; until its next mount, its writes pause while a backup copies it", "volume", name, "err", err)
		return context.Cause(ctx)
	}
	d.File = d.mapping.File
	return nil
}

// tidy undoes what a dead process or a failed removal has left on the device of a locked volume.
func (p *Pool) tidy(ctx context.Context, name string, d *device) error {
	if _, running := p.backupSnapshots.Load(name); running {
		return nil
	}
	if d.mapping == nil {
		return mapper.DropSnapshots(ctx, d.loop.File)
	}
	if err := d.mapping.RemoveSnapshots(ctx); err != nil {
		return err
	}
	holdMu.Lock()
	defer holdMu.Unlock()
	if err := d.loop.Refresh(); err != nil || d.loop.Held() {
		return err
	}
	return d.mapping.Hold(ctx, false)
}

// tidyDevices tidies all volumes after the start of the process, and after a removal has failed.
func (p *Pool) tidyDevices(ctx context.Context) (err error) {
	if p.devicesTidy.Swap(true) || mapper.Available() != nil {
		return nil
	}
	files, _ := filepath.Glob(p.path("volumes", "*", "disk")) // The pattern is valid.
	for _, file := range files {
		e := p.tidyVolume(ctx, filepath.Base(filepath.Dir(file)))
		if e != nil {
			p.devicesTidy.Store(false)
		}
		if disks.CodeOf(e) != disks.Aborted { // Another operation has locked the volume.
			err = errors.Join(err, e)
		}
	}
	return err
}

func (p *Pool) tidyVolume(ctx context.Context, name string) error {
	return p.withDevice(ctx, "checked", name, func(d *device) error { return p.tidy(ctx, name, d) })
}

// withDevice locks a volume, and calls use if it is attached.
func (p *Pool) withDevice(ctx context.Context, action, name string, use func(*device) error) error {
	f, done, err := p.lockAndOpenImage(ctx, action, name)
	if err != nil {
		return err
	}
	defer done()
	if f == nil {
		return nil
	}
	d, err := findDevice(f)
	if d == nil {
		return err
	}
	defer d.Close()
	return use(d)
}
