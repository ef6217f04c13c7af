// Package filesystem formats, checks and resizes the file systems of local volumes. It supports those of
// disks.FileSystems whose tools are installed on the host. Online resizing needs no tools.
package filesystem

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// fsProperties describes how to create and mount one type of file system.
type fsProperties struct {
	minSize int64 // minimum size in bytes that allows a journal and expansion
	mkfs    hosttool.Tool
	// mkfsOptions are the mkfs options, chosen so that the disk's blocks stay reserved. Blocks and sectors of 4096 bytes
	// work on every disk, so the volume can be moved to another one.
	mkfsOptions  []string
	mountOptions string // mount options that always apply
}

var supportedFileSystems = map[string]fsProperties{
	// Only the pod writes to the volume, so no blocks are reserved for root.
	"ext4": {minSize: 16 << 20, mkfs: hosttool.Tool{Name: "mkfs.ext4", Package: "e2fsprogs"}, mkfsOptions: []string{"-q", "-F", "-b", "4096", "-m", "0", "-e", "remount-ro"}},
	// nouuid allows mounting a clone together with its source, which has the same UUID.
	"xfs":   {minSize: 300 << 20, mkfs: hosttool.Tool{Name: "mkfs.xfs", Package: "xfsprogs"}, mkfsOptions: []string{"-q", "-f", "-K", "-s", "size=4096"}, mountOptions: "nouuid"},
	"btrfs": {minSize: 256 << 20, mkfs: hosttool.Tool{Name: "mkfs.btrfs", Package: "btrfs-progs"}, mkfsOptions: []string{"-q", "-f", "-K"}},
}

// Types returns the file systems that this host can create.
func Types() []string {
	return slices.DeleteFunc(slices.Clone(disks.FileSystems), func(t string) bool { return Usable(t) != nil })
}

// Usable returns an error if the file system is unsupported or its mkfs is not installed.
func Usable(fs string) error {
	k, ok := supportedFileSystems[fs]
	if !ok {
		return disks.Errorf(disks.InvalidArgument, "file system %q is not supported: use one of %s", fs, strings.Join(disks.FileSystems, ", "))
	}
	if err := k.mkfs.Find(); err != nil {
		return disks.Errorf(disks.FailedPrecondition, "file system %s: %w", fs, err)
	}
	return nil
}

// Default returns the file system for a volume that specifies none: the first one that this host can resize online.
// That is ext4, except in containers without CAP_SYS_RESOURCE.
func Default(size int64) string {
	for _, fs := range Types() {
		if CanGrow(fs) == nil && Smallest(fs) <= size {
			return fs
		}
	}
	return disks.FileSystems[0]
}

// Smallest returns the minimum size in bytes of a volume with the given file system.
func Smallest(fs string) int64 { return supportedFileSystems[fs].minSize }

// Make formats a file or device. Set zeros if it already reads as zeros, so that mkfs can skip zeroing.
func Make(ctx context.Context, fs, path string, zeros bool) error {
	if err := Usable(fs); err != nil {
		return err
	}
	k := supportedFileSystems[fs]
	options := slices.Clone(k.mkfsOptions)
	if zeros && fs == "ext4" {
		options = append(options, "-E", "nodiscard,assume_storage_prezeroed=1")
	} else if fs == "ext4" {
		options = append(options, "-E", "nodiscard")
	}
	_, err := k.mkfs.Run(ctx, append(options, path)...)
	return err
}

// CheckLogReplayed rejects a btrfs copy that has a log to replay. Changing the UUID would invalidate the log and so
// destroy the file system. A power failure leaves such a log until the next mount.
func CheckLogReplayed(fs string, r io.ReaderAt) error {
	if fs != "btrfs" {
		return nil
	}
	b := make([]byte, 8)
	if _, err := r.ReadAt(b, 64<<10+0x60); err != nil { // log_root of btrfs_super_block
		return fmt.Errorf("read the superblock: %w", err)
	}
	if binary.LittleEndian.Uint64(b) != 0 {
		return disks.Errorf(disks.FailedPrecondition, "the btrfs log must be replayed before the volume can be copied, for example after a power failure: start a pod that uses the volume")
	}
	return nil
}

// AssignNewUUID gives a btrfs copy its own UUID, because the kernel would otherwise treat it and its source as one file
// system. It does nothing for other types.
func AssignNewUUID(ctx context.Context, fs, path string) error {
	if fs != "btrfs" {
		return nil
	}
	_, err := hosttool.Tool{Name: "btrfstune", Package: "btrfs-progs"}.Run(ctx, "-f", "-m", path)
	return err
}

// Repair prepares an unmounted file system for mounting. It fixes recorded errors, and resizes the file system to fill
// its device if that is not possible online.
func (s State) Repair(ctx context.Context, dev string, size int64) error {
	grow := s.Size/ext4BlockSize < size/ext4BlockSize && CanGrow(s.FSType) != nil
	if s.FSType != "ext4" || !s.Faults && !grow { // xfs and btrfs recover when they are mounted
		return nil
	}
	fsckFlags := "-p"
	if grow {
		fsckFlags = "-fp" // resize2fs requires a forced check
	}
	var err error
	_, err = hosttool.Tool{Name: "e2fsck", Package: "e2fsprogs", Leave: true}.Run(ctx, fsckFlags, dev)
	switch code := hosttool.Code(err); {
	case code == 0, code > 0 && code&^3 == 0: // exit codes 1 and 2 mean that errors were corrected
	case code < 0:
		return fmt.Errorf("check the file system: %w", err)
	default:
		return disks.Errorf(disks.Internal, "the file system has errors that cannot be repaired automatically; run `e2fsck %s` while no pod uses the volume: %w", dev, err)
	}
	if !grow {
		return nil
	}
	_, err = hosttool.Tool{Name: "resize2fs", Package: "e2fsprogs", Leave: true}.Run(ctx, dev)
	return err
}

// Options returns the mount options that always apply to a file system.
func Options(fs string) string { return supportedFileSystems[fs].mountOptions }

// State is the information in a file system's superblock.
type State struct {
	FSType string // empty if no supported file system was found
	Size   int64  // size of the file system in bytes
	// Faults is true if the superblock records errors. An unclean shutdown does not count, because the journal covers
	// it.
	Faults bool
}

// ReadState reads the superblock of an image file or an unmounted device.
func ReadState(r io.ReaderAt) (s State, err error) {
	b := make([]byte, 68<<10)
	if n, err := r.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return s, fmt.Errorf("read the superblock: %w", err)
	} else if n < len(b) {
		return s, nil
	}
	le, be := binary.LittleEndian, binary.BigEndian
	switch ext, bt := b[1024:], b[64<<10:]; {
	case le.Uint16(ext[0x38:]) == 0xef53:
		blocks := uint64(le.Uint32(ext[4:]))
		if le.Uint32(ext[0x60:])&0x80 != 0 { // the 64bit feature
			blocks |= uint64(le.Uint32(ext[0x150:])) << 32
		}
		const valid = 1
		s = State{FSType: "ext4", Size: int64(blocks << (10 + le.Uint32(ext[24:]))), Faults: le.Uint16(ext[0x3a:]) != valid}
	case string(b[:4]) == "XFSB":
		s = State{FSType: "xfs", Size: int64(be.Uint64(b[8:]) * uint64(be.Uint32(b[4:])))}
	case string(bt[0x40:0x48]) == "_BHRfS_M":
		s = State{FSType: "btrfs", Size: int64(le.Uint64(bt[0x70:]))}
	}
	return s, nil
}
