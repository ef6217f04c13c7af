// Package blockdev inspects block devices, and freezes and thaws the file systems on them.
package blockdev

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// From the kernel's include/uapi/linux/fs.h and btrfs.h.
const (
	ioctlFreeze       = 0xc0045877
	ioctlThaw         = 0xc0045878
	ioctlBtrfsDevInfo = 0xd000941e
)

// Number returns the number of an open block device.
func Number(device *os.File) (uint64, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(device.Fd()), &st); err != nil {
		return 0, fmt.Errorf("stat %s: %w", device.Name(), err)
	}
	return st.Rdev, nil
}

// SectorBytes returns the logical sector size of an open block device.
func SectorBytes(device *os.File) (int, error) {
	size, err := unix.IoctlGetUint32(int(device.Fd()), unix.BLKSSZGET)
	if err != nil {
		return 0, fmt.Errorf("read the sector size of %s: %w", device.Name(), err)
	}
	return int(size), nil
}

func isDevice(path string, device uint64) bool {
	var st unix.Stat_t
	return unix.Stat(path, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFBLK && st.Rdev == device
}

// IsMountOf reports whether a mount is of the file system on a device. btrfs reports an anonymous device number.
func IsMountOf(m *mountinfo.Info, device uint64) bool {
	return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) == device || m.FSType == "btrfs" && isDevice(m.Source, device)
}

// Root is the open root directory of the file system on a device.
type Root struct {
	*os.File
	Device uint64
}

// OpenRoot returns nil if the device has no accessible mount on this host.
func OpenRoot(device uint64) (*Root, error) {
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return !IsMountOf(m, device) || m.Root != "/", false
	})
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	for _, m := range mounts {
		dir, err := os.OpenFile(m.Mountpoint, os.O_RDONLY|unix.O_DIRECTORY, 0)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if root := (&Root{dir, device}); root.Verify() == nil {
			return root, nil
		}
		dir.Close()
	}
	return nil, nil
}

// Clone opens the root through a new, detached mount, which does not keep the existing mounts from being unmounted.
func (r Root) Clone() (*Root, error) {
	tree, err := unix.OpenTree(int(r.Fd()), "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, fmt.Errorf("clone the mount %s: %w", r.Name(), err)
	}
	defer unix.Close(tree)
	dir, err := unix.Openat(tree, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open the clone of the mount %s: %w", r.Name(), err)
	}
	return &Root{File: os.NewFile(uintptr(dir), r.Name()), Device: r.Device}, nil
}

// Verify checks that the open directory is on the device. After an unmount, the path of a mount point leads to the
// host's own file system, and freezing that would hang the host.
func (r Root) Verify() error {
	var st unix.Stat_t
	var fs unix.Statfs_t
	if err := errors.Join(unix.Fstat(int(r.Fd()), &st), unix.Fstatfs(int(r.Fd()), &fs)); err != nil {
		return fmt.Errorf("stat %s: %w", r.Name(), err)
	}
	matches := st.Dev == r.Device
	if fs.Type == unix.BTRFS_SUPER_MAGIC { // btrfs reports an anonymous device number.
		var info [4096]byte // struct btrfs_ioctl_dev_info_args begins with the device's ID and ends with its path.
		binary.NativeEndian.PutUint64(info[:], 1)
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, r.Fd(), ioctlBtrfsDevInfo, uintptr(unsafe.Pointer(&info)))
		matches = errno == 0 && isDevice(unix.ByteSliceToString(info[3072:]), r.Device)
	}
	if !matches {
		return fmt.Errorf("%s is not on the volume's device %d:%d", r.Name(), unix.Major(r.Device), unix.Minor(r.Device))
	}
	return nil
}

// Freeze verifies the file system, flushes it and blocks writes to it. It fails with EBUSY if it is frozen already.
func (r Root) Freeze() error {
	if err := r.Verify(); err != nil {
		return err
	}
	return os.NewSyscallError("freeze "+r.Name(), unix.IoctlSetPointerInt(int(r.Fd()), ioctlFreeze, 0))
}

// Thaw allows writes again, and reports whether the file system was frozen.
func (r Root) Thaw() (wasFrozen bool, err error) {
	err = unix.IoctlSetPointerInt(int(r.Fd()), ioctlThaw, 0)
	if err != nil && !errors.Is(err, unix.EINVAL) {
		return false, fmt.Errorf("thaw %s (run `fsfreeze -u` to do it manually): %w", r.Name(), err)
	}
	return err == nil, nil
}

// FlushAndCountWrites flushes a device and waits for its outstanding requests. The result changes with every write or
// discard. The kernel's Documentation/block/stat.rst describes the counters.
func FlushAndCountWrites(ctx context.Context, device *os.File) (string, error) {
	const written, inFlight, discarded = 6, 8, 13
	number, err := Number(device)
	if err := errors.Join(err, device.Sync()); err != nil {
		return "", err
	}
	for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
		b, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(number), unix.Minor(number)))
		if err != nil {
			return "", err
		}
		fields := strings.Fields(string(b))
		if len(fields) <= discarded {
			return "", fmt.Errorf("cannot parse the I/O statistics of %s: %q", device.Name(), b)
		}
		if fields[inFlight] == "0" {
			return fields[written] + " " + fields[discarded], nil
		}
	}
	return "", context.Cause(ctx)
}

// HeldExclusively reports whether a block device is mounted or otherwise held exclusively.
func HeldExclusively(device string) (bool, error) {
	// A child that is forked while the device is open keeps the exclusive claim until its exec, and the
	// mount that follows would fail with EBUSY.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f, err := os.OpenFile(device, os.O_RDONLY|unix.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return false, f.Close()
}
