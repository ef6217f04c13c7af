package images

import (
	"math"
	"os"
	"sort"
	"unsafe"

	"golang.org/x/sys/unix"
)

// freeSpace is the sorted, disjoint ranges of an image that its file system does not use. The image still holds the data
// of deleted files there, because volumes are not trimmed.
type freeSpace []extent

// minFreeRange is the shortest range that is worth splitting a read for.
const minFreeRange = 256 << 10

// The structures of the kernel's include/uapi/linux/fsmap.h.
type (
	fsmapRecord struct {
		Device, Flags                   uint32
		Physical, Owner, Offset, Length uint64
		_                               [3]uint64
	}
	fsmapRequest struct {
		_               [2]uint32
		Capacity, Count uint32
		_               [6]uint64
		Low, High       fsmapRecord
		Records         [1024]fsmapRecord
	}
)

// ext4FreeSpace asks the mounted ext4 in an image for its free space. The result is exact only while it is frozen. After
// an error the result is empty, so that everything is copied.
//
// btrfs has no such request. xfs infers free space from gaps between its records, where an omission would lose data.
func ext4FreeSpace(image *os.File) (free freeSpace) {
	const getFSMap, flagSpecialOwner, flagLast, ownerFree = 0xc0c0583b, 0x10, 0x20, 1
	root, _ := openMountRoot(image, "ext4")
	if root == nil {
		return nil
	}
	defer root.Close()
	var st unix.Statfs_t
	if unix.Fstatfs(int(root.Fd()), &st) != nil || st.Flags&unix.ST_RDONLY != 0 {
		return nil // After an error has made it read-only, the kernel's state can differ from the disk's.
	}
	req := &fsmapRequest{High: fsmapRecord{Device: math.MaxUint32, Flags: math.MaxUint32, Physical: math.MaxUint64, Owner: math.MaxUint64, Offset: math.MaxUint64}}
	req.Capacity = uint32(len(req.Records))
	for end := uint64(0); ; {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, root.Fd(), getFSMap, uintptr(unsafe.Pointer(req))); errno != 0 {
			return nil
		}
		var last fsmapRecord
		for _, last = range req.Records[:req.Count] {
			if last.Flags&flagSpecialOwner != 0 && last.Owner == ownerFree && last.Length >= minFreeRange && last.Physical >= end {
				free = append(free, extent{offset: int64(last.Physical), length: int64(last.Length)})
				end = last.Physical + last.Length
			}
		}
		if last.Flags&flagLast != 0 || last.Physical <= req.Low.Physical {
			return free
		}
		req.Low = last
	}
}

// nextUsed returns the first range from offset on that is not free. It is empty if another free range follows directly.
func (f freeSpace) nextUsed(offset int64) (start, end int64) {
	i := sort.Search(len(f), func(i int) bool { return f[i].offset > offset })
	if i > 0 {
		offset = max(offset, f[i-1].offset+f[i-1].length)
	}
	if i == len(f) {
		return offset, math.MaxInt64
	}
	return offset, f[i].offset
}
