package lvm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// device is an open logical volume. It stays active after it is closed.
type device struct{ *os.File }

// Open returns the volume's block device.
func (p *Pool) Open(ctx context.Context, name string) (disks.Device, error) {
	unlock, err := p.locks.Take(ctx, "opened", "", volumePrefix+name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := p.removeNeverOpenedTag(ctx, volumePrefix+name); err != nil {
		return nil, err
	}
	d, err := p.openDevice(ctx, volumePrefix+name)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// Inspect opens the device of an active volume read-only. It runs no LVM command, and unlike a
// device that was open for writing, this one is not probed by udev when it is closed.
func (p *Pool) Inspect(name string) (disks.Device, error) {
	f, err := os.Open("/dev/" + p.path(volumePrefix+name))
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return &device{f}, nil
}

// removeNeverOpenedTag removes the untouched tag before a volume is first opened, because it may be written to from then on.
func (p *Pool) removeNeverOpenedTag(ctx context.Context, name string) error {
	if _, ok := p.volumesMarkedUsed.Load(name); ok {
		return nil
	}
	v, err := p.getLV(ctx, name)
	if err != nil {
		return err
	}
	if err := v.fill.CheckUsable(v.toVolume().Name); err != nil {
		return err
	}
	if v.neverOpened {
		if _, err := p.runLVM(ctx, "lvchange", "--deltag", tagNeverOpened, p.path(name)); err != nil {
			return err
		}
	}
	p.volumesMarkedUsed.Store(name, true)
	return nil
}

func (p *Pool) openDevice(ctx context.Context, name string) (*device, error) {
	path := "/dev/" + p.path(name)
	f, err := p.openDeviceFile(path)
	if errors.Is(err, fs.ErrNotExist) { // activation at boot depends on the host's configuration, and LVM snapshots are never activated automatically
		if _, err := p.runLVM(ctx, "lvchange", "-ay", "-K", p.path(name)); err != nil {
			return nil, err
		}
		f, err = p.openDeviceFile(path)
	}
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return &device{f}, nil
}

// Release does nothing, because logical volumes stay active.
func (*Pool) Release(context.Context, string) error { return nil }

// Hold does nothing, because logical volumes stay active.
func (*device) Hold(bool) error { return nil }

// Grow does nothing, because lvextend has already resized the device.
func (*device) Grow() error { return nil }

// Number returns the major and minor device numbers, as shown in the mount table.
func (d *device) Number() (major, minor uint32, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &st); err != nil {
		return 0, 0, fmt.Errorf("stat %s: %w", d.Name(), err)
	}
	return unix.Major(st.Rdev), unix.Minor(st.Rdev), nil
}
