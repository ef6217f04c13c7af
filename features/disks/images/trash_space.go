package images

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// sparseHeadroomDivisor gives the part of the disk that the trash leaves to sparse volumes, whose writes cannot wait for it.
const sparseHeadroomDivisor = 10

// measureTrash returns the bytes that erasing the trash would free, including those that are being freed now, and
// those of a scratch volume.
func (p *Pool) measureTrash(withShared bool) (bytes int64, _ error) {
	for _, pattern := range []string{p.path(trashDir, "*", "disk"), p.path(".gone-*", "disk")} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			return 0, err
		}
		for _, file := range files {
			n, err := ownBytes(file, withShared)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return 0, fmt.Errorf("pool %s: %s: %w", p.cfg.Name, file, err)
			}
			bytes += n
		}
	}
	return bytes, nil
}

// ownBytes returns the bytes that a file occupies. With withShared, it leaves out those that another file also has.
func ownBytes(path string, withShared bool) (int64, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0, err
	}
	held := min(st.Blocks*512, st.Size)
	if !withShared {
		return held, nil
	}
	shared, err := sharedBytes(path)
	if err != nil {
		return 0, err
	}
	return max(held-shared, 0), nil
}

// makeRoom takes space from the trash until the pool's space is enough. It takes none, and returns false, if all of it
// would not be enough.
func (p *Pool) makeRoom(s poolSpace, isEnough func(poolSpace) bool) (bool, error) {
	if isEnough(s) {
		return true, nil
	}
	if !isEnough(s.afterFreeing(s.trashBytes)) {
		return false, nil
	}
	lock, err := p.lockTrash()
	if err != nil {
		return false, err
	}
	defer lock.unlock()
	if s, err = p.spaceAfterEviction(isEnough); err != nil { // The trash may have changed before it was locked.
		return false, err
	}
	return p.reclaimTrash(func(freed int64) bool { return isEnough(s.afterFreeing(freed)) })
}

// reclaimTrash frees the blocks that the deleted volumes have reserved but not written. If that is not enough, it erases
// the volumes, oldest first. It needs the lock of the trash.
func (p *Pool) reclaimTrash(isEnough func(freed int64) bool) (bool, error) {
	all, listErr := p.listTrash()
	erase := func(v disks.TrashedVolume) error {
		p.cfg.Log.Warn("erasing a deleted volume early, because its space is needed", "volume", v.Handle, "claim", v.Claim)
		return p.eraseTrashed(disks.NameOf(v.Handle))
	}
	var freed int64
	defer func() {
		if freed > 0 {
			p.awaitFreedBlocks()
		}
	}()
	withShared := p.checkReflink() == nil
	for _, reclaim := range []func(disks.TrashedVolume) error{p.releaseUnwrittenBlocks, erase} {
		for _, v := range all {
			if isEnough(freed) {
				return true, nil
			}
			file := p.path(trashDir, disks.NameOf(v.Handle), "disk")
			before, err := ownBytes(file, withShared)
			if err != nil {
				return false, err
			}
			if err := reclaim(v); err != nil {
				return false, err
			}
			after, err := ownBytes(file, withShared)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return false, err
			}
			freed += before - after
		}
	}
	if isEnough(freed) {
		return true, nil
	}
	return false, listErr
}

// awaitFreedBlocks keeps the next measurement from erasing another volume. btrfs reports freed blocks only after a commit.
func (p *Pool) awaitFreedBlocks() {
	if st, err := p.statfs(); err != nil || st.Type != unix.BTRFS_SUPER_MAGIC {
		return
	}
	if dir, err := os.Open(p.cfg.Dir); err == nil {
		_ = errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close()) // The pool's status reports a failing disk.
	}
}

// releaseUnwrittenBlocks does not change the content, because such blocks read as zeros.
func (p *Pool) releaseUnwrittenBlocks(v disks.TrashedVolume) (err error) {
	f, err := os.OpenFile(p.path(trashDir, disks.NameOf(v.Handle), "disk"), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Sync(); err != nil {
		return err
	}
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // Cached pages of unwritten blocks would count as data.
	var holeStart int64
	releaseUpTo := func(data extent) error {
		start := holeStart
		holeStart = data.offset + data.length
		if data.offset <= start {
			return nil
		}
		return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, start, data.offset-start)
	}
	if err := forEachDataChunk(f, nil, releaseUpTo); err != nil {
		return fmt.Errorf("release the unused blocks of %s: %w", f.Name(), err)
	}
	return releaseUpTo(extent{offset: v.Size})
}

// reserveAgain gives a volume in the trash the blocks that it has released. It may take the unwritten blocks of the other
// deleted volumes. The caller holds spaceMu and the lock of the trash.
func (p *Pool) reserveAgain(name string, m imageMetadata) error {
	var st unix.Stat_t
	if err := unix.Stat(p.path(trashDir, name, "disk"), &st); err != nil {
		return fmt.Errorf("pool %s: %w", p.cfg.Name, err)
	}
	missing := st.Size - st.Blocks*512
	if m.Sparse || missing <= 0 {
		return nil
	}
	others, _ := p.listTrash() // A volume that cannot be read keeps its blocks.
	for {
		s, err := p.spaceAfterEviction(func(s poolSpace) bool { return missing <= s.reservableBytes })
		if err != nil {
			return err
		}
		if missing <= s.reservableBytes {
			return p.reserveHolesOf(trashDir, name, m)
		}
		if len(others) == 0 {
			return disks.Errorf(disks.ResourceExhausted, "pool %s has %s left, but volume %s needs %s more to come back: free space on its disk, "+
				"or erase other deleted volumes with `controld volume erase`", p.cfg.Name, disks.Bytes(s.reservableBytes), name, disks.Bytes(disks.RoundUp(missing)))
		}
		if other := others[0]; disks.NameOf(other.Handle) != name {
			if err := p.releaseUnwrittenBlocks(other); err != nil {
				return err
			}
		}
		others = others[1:]
	}
}

// FreeTrash takes space from the trash until the disk has the given number of bytes available, or the trash is empty.
func (p *Pool) FreeTrash(available int64) error {
	return p.freeTrashUpTo(func(poolSpace) int64 { return available })
}

// ProtectWrites takes space from the trash if the other volumes may need it for writes.
func (p *Pool) ProtectWrites() error {
	return p.freeTrashUpTo(poolSpace.bytesForWrites)
}

// bytesForWrites returns the free space that the volumes may need for their writes.
func (s poolSpace) bytesForWrites() int64 {
	return s.reservationShortfall + min(s.sparseSizes-s.sparseAllocated, max(s.diskSize/sparseHeadroomDivisor, s.bytesReservedForHost, lowSpaceThreshold))
}

func (p *Pool) freeTrashUpTo(available func(poolSpace) int64) error {
	if entries, _ := os.ReadDir(p.path(trashDir)); len(entries) == 0 && !p.scratchSlot().IsOccupied() { // The pool's status reports a disk that cannot be read.
		return nil
	}
	return p.withTrashLocked(func() error {
		s, err := p.spaceAfterEviction(func(s poolSpace) bool { return s.diskAvailable >= available(s) })
		if err != nil {
			return err
		}
		_, err = p.reclaimTrash(func(freed int64) bool { return s.diskAvailable+freed >= available(s) })
		return err
	})
}
