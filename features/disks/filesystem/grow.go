package filesystem

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// The ioctls that resize a mounted file system, from the kernel's include/uapi/linux/btrfs.h, fs/ext4/ext4.h and
// fs/xfs/libxfs/xfs_fs.h.
const (
	ioctlExt4Resize  = 0x40086610 // uint64, blocks
	ioctlBtrfsResize = 0x50009403 // 4096 bytes: int64, then text
	ioctlXFSGeometry = 0x80705864 // 112 bytes
	ioctlXFSGrow     = 0x4010586e // uint64 blocks, uint32 maximum percentage for inodes
)

const ext4BlockSize = 4096 // the block size that Make uses

// CanGrow returns an error if this process is not allowed to resize the file system while it is mounted.
func CanGrow(fs string) error {
	if fs != "ext4" {
		return nil // being root is sufficient
	}
	h := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var c [2]unix.CapUserData
	if err := unix.Capget(&h, &c[0]); err != nil || c[0].Effective&(1<<unix.CAP_SYS_RESOURCE) == 0 {
		return disks.Errorf(disks.FailedPrecondition, "noded lacks CAP_SYS_RESOURCE, which is required to resize a mounted ext4 file system: it will be resized when it is mounted for the next pod")
	}
	return nil
}

// Grow resizes the file system that is mounted on dir to fill dev, which has size bytes. The file system may be in use.
// If it already fills the device, Grow succeeds without any capability.
func Grow(fs, dir string, dev io.ReaderAt, size int64) error {
	if err := CanGrow(fs); err != nil {
		// The file system may have been resized just before it was mounted. The kernel caches the superblock of a
		// mounted ext4 in the device's page cache, so this read is current.
		if state, lerr := ReadState(dev); lerr == nil && state.FSType == fs && state.Size/ext4BlockSize >= size/ext4BlockSize {
			return nil
		}
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return fmt.Errorf("grow the file system: %w", err)
	}
	defer d.Close()
	ioctl := func(request uint, arg []byte) error {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), uintptr(request), uintptr(unsafe.Pointer(&arg[0]))); errno != 0 {
			return errno
		}
		return nil
	}
	ne := binary.NativeEndian
	switch fs {
	case "ext4":
		err = ioctl(ioctlExt4Resize, ne.AppendUint64(nil, uint64(size/ext4BlockSize)))
	case "btrfs":
		arg := make([]byte, 4096)
		copy(arg[8:], "max")
		err = ioctl(ioctlBtrfsResize, arg)
	case "xfs":
		geo := make([]byte, 112)
		if err = ioctl(ioctlXFSGeometry, geo); err != nil {
			break
		}
		blocks := uint64(size) / uint64(ne.Uint32(geo))
		if blocks <= ne.Uint64(geo[32:]) {
			return nil
		}
		arg := make([]byte, 16)
		ne.PutUint64(arg, blocks)
		ne.PutUint32(arg[8:], ne.Uint32(geo[28:]))
		err = ioctl(ioctlXFSGrow, arg)
	default:
		return disks.Errorf(disks.InvalidArgument, "file system %q cannot be resized", fs)
	}
	if err != nil {
		return fmt.Errorf("grow the %s on %s to %d bytes: %w", fs, dir, size, err)
	}
	return nil
}
