package lvm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
)

// device is an open logical volume. LVM keeps it, whoever has it open.
type device struct{ *os.File }

// Open gives the volume's device.
func (p *Pool) Open(ctx context.Context, name string) (disks.Device, error) {
	free, err := p.busy.Take(ctx, "opened", "", volume+name)
	if err != nil {
		return nil, err
	}
	defer free()
	if err := p.touch(ctx, volume+name); err != nil {
		return nil, err
	}
	d, err := p.device(ctx, volume+name)
	if err != nil {
		return nil, err
	}
	return d, nil
}

// Inspect opens the device of an active volume read-only. It runs no LVM command, and unlike a
// device that was open for writing, this one is not probed by udev when it is closed.
func (p *Pool) Inspect(name string) (disks.Device, error) {
	f, err := os.Open("/dev/" + p.path(volume+name))
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return &device{f}, nil
}

// touch notes, before a volume is opened for the first time, that it may have been written to.
func (p *Pool) touch(ctx context.Context, name string) error {
	if _, ok := p.used.Load(name); ok {
		return nil
	}
	v, err := p.get(ctx, name)
	if err != nil {
		return err
	}
	if v.fresh {
		if _, err := p.lvm(ctx, "lvchange", "--deltag", fresh, p.path(name)); err != nil {
			return err
		}
	}
	p.used.Store(name, true)
	return nil
}

func (p *Pool) device(ctx context.Context, name string) (*device, error) {
	path := "/dev/" + p.path(name)
	f, err := p.open(path)
	if errors.Is(err, fs.ErrNotExist) { // a boot activates volumes only where it is set up to; copies are never active by themselves
		if _, err := p.lvm(ctx, "lvchange", "-ay", "-K", p.path(name)); err != nil {
			return nil, err
		}
		f, err = p.open(path)
	}
	if err != nil {
		return nil, fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	return &device{f}, nil
}

// Release has nothing to do.
func (*Pool) Release(context.Context, string) error { return nil }

// Hold has nothing to do.
func (*device) Hold(bool) error { return nil }

// Grow has nothing to do: LVM did.
func (*device) Grow() error { return nil }

// Number is the device's own, as the mount table has it.
func (d *device) Number() (major, minor uint32, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(d.Fd()), &st); err != nil {
		return 0, 0, fmt.Errorf("stat %s: %w", d.Name(), err)
	}
	return unix.Major(st.Rdev), unix.Minor(st.Rdev), nil
}
