package sitebackup

import (
	"errors"
	"fmt"
)

// Footprint describes what the files of a volume need in a new file system.
type Footprint struct {
	// FSType is ext4, xfs or btrfs, or empty for any other file system.
	FSType string `json:"fsType,omitempty"`
	// Bytes is the space that the restored files take. It exceeds UsedBytes if they shared blocks or had short holes,
	// because a restore keeps neither.
	Bytes     int64 `json:"bytes"`
	UsedBytes int64 `json:"usedBytes,omitempty"`
	Inodes    int64 `json:"inodes"`
}

// TooSmallError means that a restore has filled its volume.
type TooSmallError struct {
	Err error
	// AtMost has the new volume's file system, and an upper bound of what the files need.
	AtMost Footprint
}

func (e *TooSmallError) Error() string { return e.Err.Error() }

func (e *TooSmallError) Unwrap() error { return e.Err }

const (
	mib = 1 << 20
	tib = 1 << 40
	// maxVolumeBytes keeps the calculations from overflowing.
	maxVolumeBytes = 1 << 60
)

// VolumeBytes returns the size of the restore's new volume, which has the given file system. That is the old size unless
// the files are unlikely to fit. A volume that was merely full keeps its size, because the pool may have no more room.
func (r Restore) VolumeBytes(fsType string) int64 {
	size, f := r.Source.CapacityBytes, r.Source.Footprint
	if r.SizeBytes > 0 {
		return max(size, r.SizeBytes)
	}
	if fsType == "" || f.Inodes == 0 {
		return size
	}
	if f.Bytes <= f.UsedBytes && fsType == f.FSType && f.Inodes <= inodeLimit(fsType, size) {
		return size
	}
	f.FSType = fsType
	return f.sizeFrom(size)
}

// CheckSize rejects a size or sector size that an operator cannot choose.
func (r Restore) CheckSize() error {
	switch {
	case r.SizeBytes != 0 && r.SizeBytes < r.Source.CapacityBytes:
		return fmt.Errorf("--size must be at least the old size of PVC %s, which is %dMi", r.Source.Key(), roundUpToMiB(r.Source.CapacityBytes)/mib)
	case r.SizeBytes > maxVolumeBytes:
		return errors.New("--size must be at most 1Ei")
	case r.SectorBytes == 0:
	case r.SectorBytes != 512 && r.SectorBytes != 4096:
		return errors.New("--sector-size must be 512 or 4096")
	case !r.Source.Block:
		return fmt.Errorf("PVC %s is not a raw block volume: leave out --sector-size", r.Source.Key())
	case r.Source.Data.SectorBytes != 0 && r.Source.Data.SectorBytes != r.SectorBytes:
		return fmt.Errorf("the set records sectors of %d bytes for PVC %s: leave out --sector-size", r.Source.Data.SectorBytes, r.Source.Key())
	}
	return nil
}

// CommandWithSize returns the command that repeats the restore with another size, quoted for a message.
func (r Restore) CommandWithSize() string {
	return fmt.Sprintf("`controld backup restore %s -n %s --pvc %s --to %s --size SIZE`", r.Set, r.Namespace, r.Source.Name, r.Name)
}

// NextSize returns the size to try after a volume of the given size was too small, or 0 if a larger one cannot help.
// It at most doubles the size for the sake of bytes, because the upper bound includes the holes of sparse files.
func (e *TooSmallError) NextSize(size int64) int64 {
	if e.AtMost.fits(size / 2) {
		return 0
	}
	inodesOnly := Footprint{FSType: e.AtMost.FSType, Inodes: e.AtMost.Inodes}
	return inodesOnly.sizeFrom(roundUpToMiB(min(max(e.AtMost.sizeFrom(size), size+size/4), 2*size)))
}

// sizeFrom returns size, or the first larger one in which the files fit.
func (f Footprint) sizeFrom(size int64) int64 {
	for !f.fits(size) && size < maxVolumeBytes {
		size = roundUpToMiB(size + size/32 + 1)
	}
	return size
}

// fits reports whether a new volume holds the files with a tenth to spare, so that their application can start.
func (f Footprint) fits(size int64) bool {
	bytes, inodes := min(f.Bytes, maxVolumeBytes), min(f.Inodes, tib)
	if f.FSType != "ext4" { // Only ext4 sets space aside for its inodes.
		bytes += inodes * 1024
	}
	// The metadata grows with the size. The journal is a large part of a small volume.
	usable := size - size/20 - min(size/10*3, 128*mib)
	return bytes+bytes/10 <= usable && inodes+inodes/10 <= inodeLimit(f.FSType, size)
}

// inodeLimit returns the number of inodes of a new file system, by the defaults of mke2fs.conf(5) and mkfs.xfs(8).
func inodeLimit(fsType string, size int64) int64 {
	const xfsInodeBytes = 512
	switch {
	case fsType == "ext4" && size < 512*mib:
		return size / 4096
	case fsType == "ext4" && size < 4*tib:
		return size / 16384
	case fsType == "ext4" && size < 16*tib:
		return size / 32768
	case fsType == "ext4":
		return size / 65536
	case fsType == "xfs" && size < tib:
		return size / 4 / xfsInodeBytes
	case fsType == "xfs":
		return size / 20 / xfsInodeBytes
	}
	return size
}

func roundUpToMiB(bytes int64) int64 { return (bytes + mib - 1) / mib * mib }
