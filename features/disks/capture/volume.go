package capture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// volume holds the resources of one volume during a capture.
type volume struct {
	handle       string
	mountPoint   string
	unlockHandle func()
	source       backuppool.Source
	root         *blockdev.Root  // nil unless the source is mounted
	copy         backuppool.Copy // nil if the live files are read
	estimate     time.Duration
	copyDevice   *os.File
	mounted      bool
	view         sitebackup.View
}

func (d *Driver) lockVolume(ctx context.Context, handle string) (*volume, error) {
	pool, name, err := d.resolve(handle)
	if err != nil {
		return nil, err
	}
	v := &volume{handle: handle, mountPoint: d.mountPoint(handle)}
	if v.unlockHandle, err = d.locks.Take(ctx, "backed up", "", handle); err != nil {
		return nil, err
	}
	if v.source, err = pool.LockSource(ctx, name); err != nil {
		v.unlockHandle()
		return nil, err
	}
	return v, nil
}

func (v *volume) raw() bool { return v.source.Volume.FSType == "" }

// needsFreeze reports whether something could write to the volume while it is copied.
func (v *volume) needsFreeze() bool {
	return v.copy != nil && (v.root != nil || v.raw() && v.source.Device != nil)
}

// prepare reserves a copy, or mounts the live files. Only a mounted file system has live files.
func (v *volume) prepare(ctx context.Context, live bool) (err error) {
	if v.source.Device != nil && !v.raw() {
		if err := v.openRoot(); err != nil {
			return err
		}
	}
	v.view.SectorBytes = v.source.SectorBytes
	if v.source.Device != nil && v.raw() { // The device of the copy can have another size.
		if v.view.SectorBytes, err = blockdev.SectorBytes(v.source.Device); err != nil {
			return err
		}
	}
	if live && v.root != nil {
		v.view.Method = sitebackup.MethodLive
		return v.mountLiveFiles()
	}
	v.view.Method = sitebackup.MethodCopy
	if v.source.Snapshots {
		v.view.Method = sitebackup.MethodSnapshot
	}
	if v.root != nil {
		v.view.MountID = mountID(v.root, v.source.Volume.FSType)
	}
	if err := v.flush(); err != nil { // Only flushed data is counted.
		return err
	}
	reserved, estimate, err := v.source.Reserve(ctx)
	if err != nil {
		return err
	}
	v.copy, v.estimate = reserved, estimate
	return nil
}

func (v *volume) openRoot() error {
	number, err := blockdev.Number(v.source.Device)
	if err != nil {
		return err
	}
	if v.root, err = blockdev.OpenRoot(number); err != nil || v.root != nil {
		return err
	}
	busy, err := blockdev.HeldExclusively(v.source.Device.Name())
	if err != nil {
		return err
	}
	if busy {
		return fmt.Errorf("%s is in use but not mounted on the host, so it cannot be frozen: %w when its pod has started or ended",
			v.source.Device.Name(), sitebackup.ErrDisturbed)
	}
	return nil
}

func (v *volume) flush() error {
	switch {
	case v.root != nil:
		return unix.Syncfs(int(v.root.Fd()))
	case v.source.Device != nil:
		return v.source.Device.Sync()
	}
	return nil
}

func (v *volume) mountLiveFiles() error {
	if err := mount(fmt.Sprintf("/proc/self/fd/%d", v.root.Fd()), v.mountPoint, "", unix.MS_BIND, ""); err != nil {
		return err
	}
	v.mounted = true
	return errors.Join(unix.Mount("", v.mountPoint, "", unix.MS_PRIVATE, ""),
		unix.Mount("", v.mountPoint, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|restrictedMount, ""))
}

// take captures a volume. Without a frozen file system, nothing blocks writes from outside the paused containers, or from
// a mount that has just begun. A copy of the data is then valid only if the device has counted none.
func (v *volume) take(ctx context.Context) error {
	if v.root != nil || v.source.Device == nil {
		return v.copy.Take(ctx)
	}
	before, err := blockdev.FlushAndCountWrites(ctx, v.source.Device)
	if err != nil {
		return err
	}
	if err := v.copy.Take(ctx); err != nil || v.source.Snapshots {
		return err
	}
	after, err := blockdev.FlushAndCountWrites(ctx, v.source.Device)
	if err != nil {
		return err
	}
	if after != before {
		return fmt.Errorf("%s was written to while it was copied: stop what uses it outside its pods and %w, or stop and start its pods while the kernel module dm-snapshot is available",
			v.source.Device.Name(), sitebackup.ErrDisturbed)
	}
	return nil
}

func (v *volume) unlockSource() {
	if v.root != nil {
		v.root.Close()
		v.root = nil
	}
	v.source.Unlock()
}

func (v *volume) openView(ctx context.Context) (err error) {
	if v.copy != nil {
		v.view.Check = v.copy.Check
		defer func() {
			if err != nil { // A snapshot that has run out of space explains the failure best.
				err = cmp.Or(v.copy.Check(ctx), err)
			}
		}()
		if v.copyDevice, err = v.copy.Open(ctx); err != nil {
			return err
		}
		if v.raw() {
			v.view.Path, v.view.Block, v.view.Bytes = v.copyDevice.Name(), true, v.source.Volume.Size
			return nil
		}
		// The device is writable, so the kernel replays the journal.
		fsType := v.source.Volume.FSType
		if err := mount(v.copyDevice.Name(), v.mountPoint, fsType, unix.MS_RDONLY, filesystem.Options(fsType)); err != nil {
			return err
		}
		v.mounted = true
	}
	var st unix.Statfs_t
	err = unix.Statfs(v.mountPoint, &st)
	v.view.Path, v.view.Bytes = v.mountPoint, int64(st.Blocks-st.Bfree)*st.Bsize
	return err
}

func (v *volume) release(ctx context.Context) (err error) {
	defer v.unlockHandle()
	v.unlockSource()
	if v.mounted {
		err = unmount(v.mountPoint)
	}
	if v.copyDevice != nil {
		err = errors.Join(err, v.copyDevice.Close())
	}
	if v.copy != nil {
		err = errors.Join(err, v.copy.Remove(ctx))
	}
	return err
}
