package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

const (
	sizeUnit = 1 << 20 // volume sizes are multiples of this
	// ext4MaxFileSize is the largest file size on ext4 with 4096-byte blocks.
	ext4MaxFileSize = 16<<40 - sizeUnit
	// lowSpaceThreshold is the least free space at which an overcommitted pool reports no problem.
	lowSpaceThreshold = 64 << 20
)

// reserveBlocks allocates disk blocks for a range of the file, extending the file if necessary. Existing data is preserved.
func reserveBlocks(f *os.File, from, to int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), 0, from, to-from)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// poolSpace is the pool's usage and free space, in bytes.
type poolSpace struct {
	poolUsage
	free, maxNewVolumeSize  int64 // for new volumes, without erasing the trash
	reservableBytes         int64 // for volumes that are not sparse; less than free in an overcommitted pool
	diskSize, diskAvailable int64 // of the file system
	bytesReservedForHost    int64 // kept free for other users of the disk
	overcommitRatio         int64
	isExt4                  bool
}

// afterFreeing returns the space when the trash has given up some bytes.
func (s poolSpace) afterFreeing(bytes int64) poolSpace {
	s.diskAvailable, s.trashBytes = s.diskAvailable+bytes, s.trashBytes-bytes
	usable := max(s.diskAvailable-s.reservationShortfall-s.bytesReservedForHost, 0)
	s.reservableBytes = max(usable-(s.sparseSizes-s.sparseAllocated), 0) / sizeUnit * sizeUnit
	s.free = s.reservableBytes
	if ratio := s.overcommitRatio; ratio > 1 {
		s.reservableBytes = usable / sizeUnit * sizeUnit
		s.free = max(min(ratio*(usable+s.sparseAllocated)-s.sparseSizes, ratio*usable), 0) / sizeUnit * sizeUnit
	}
	s.maxNewVolumeSize = s.free
	if s.isExt4 {
		s.maxNewVolumeSize = min(s.maxNewVolumeSize, ext4MaxFileSize)
	}
	return s
}

func (p *Pool) statfs() (st unix.Statfs_t, err error) {
	if err := unix.Statfs(p.cfg.Dir, &st); err != nil {
		return st, fmt.Errorf("pool %s: statfs %s: %w", p.cfg.Name, p.cfg.Dir, err)
	}
	return st, nil
}

// checkWritable returns an error if the disk has become read-only since it was probed. Volumes can then still be read,
// and pods can terminate.
func (p *Pool) checkWritable() error {
	st, err := p.statfs()
	if err == nil && st.Flags&unix.ST_RDONLY != 0 {
		err = disks.Errorf(disks.FailedPrecondition, "pool %s: the file system of %s is read-only, possibly because of disk errors: see `journalctl -k`", p.cfg.Name, p.cfg.Dir)
	}
	return err
}

func (p *Pool) allowsOvercommit() bool { return p.cfg.OvercommitRatio > 1 }

// poolUsage is the space that a pool's files occupy and have been promised, in bytes.
type poolUsage struct {
	totalFileSize int64 // the sum of all file sizes
	// reserved is the space that non-sparse files occupy. reservationShortfall is the space that they still need: holes, and
	// shared blocks, which are reallocated when they are written to.
	reserved, reservationShortfall int64
	// sparseSizes is the total size of the sparse files, and sparseAllocated is the space that their unshared blocks occupy.
	sparseSizes, sparseAllocated int64
	volumes, snapshots           int
	// trashBytes is the space that deleted volumes occupy. The other fields leave them out.
	trashBytes int64
}

// measureUsage returns the usage of the pool's files. It accounts for shared blocks only if withShared is set.
func (p *Pool) measureUsage(withShared bool) (u poolUsage, err error) {
	for _, kind := range []string{"volumes", "snapshots", ""} {
		pattern := p.path(kind, "*", "disk")
		if kind == "" {
			pattern = p.path(".new-*", "disk")
		}
		files, err := filepath.Glob(pattern)
		if err != nil {
			return poolUsage{}, err
		}
		for _, name := range files {
			if err := u.addFile(kind, name, withShared); err != nil && !errors.Is(err, os.ErrNotExist) { // deleted concurrently, or not created by this pool
				return poolUsage{}, fmt.Errorf("pool %s: %s: %w", p.cfg.Name, name, err)
			}
		}
	}
	u.trashBytes, err = p.measureTrash(withShared)
	return u, err
}

// addFile counts one file. An empty kind stands for a file that is still being created.
func (u *poolUsage) addFile(kind, name string, withShared bool) error {
	var f unix.Stat_t
	if err := unix.Stat(name, &f); err != nil {
		return err
	}
	m, err := readMeta(filepath.Dir(name))
	if kind != "" && errors.Is(err, os.ErrNotExist) {
		return err
	}
	held := min(f.Blocks*512, f.Size)
	if kind == "" {
		m.Sparse = held < f.Size // its volume.json is written last
	}
	isBackup := strings.HasPrefix(filepath.Base(filepath.Dir(name)), backupDirPrefix)
	// Blocks that a source shares with a copy are accounted for when the copy is counted.
	if withShared && (kind == "" || m.From != disks.Source{}) {
		n, err := sharedBytes(name)
		if err != nil {
			return err
		}
		held = max(held-n, 0)
	}
	u.totalFileSize += f.Size
	switch {
	case isBackup: // It grows only by Pool.backupBytes.
		u.sparseSizes, u.sparseAllocated = u.sparseSizes+held, u.sparseAllocated+held
	case m.Sparse:
		u.sparseSizes, u.sparseAllocated = u.sparseSizes+f.Size, u.sparseAllocated+held
	default:
		u.reserved, u.reservationShortfall = u.reserved+held, u.reservationShortfall+f.Size-held
	}
	switch kind {
	case "volumes":
		u.volumes++
	case "snapshots":
		u.snapshots++
	}
	return nil
}

// Reservation is a pool's share of a file system.
type Reservation struct {
	Device uint64
	// Bytes are reserved for volumes and snapshots, and TrashBytes are occupied by deleted volumes.
	Bytes, TrashBytes int64
}

// Reserved measures the pool's share of its file system. It changes nothing on the disk.
func (p *Pool) Reserved() (Reservation, error) {
	var st unix.Stat_t
	if err := unix.Stat(p.cfg.Dir, &st); err != nil {
		return Reservation{}, fmt.Errorf("pool %s: stat %s: %w", p.cfg.Name, p.cfg.Dir, err)
	}
	u, err := p.measureUsage(false)
	return Reservation{Device: st.Dev, Bytes: u.reserved, TrashBytes: u.trashBytes}, err
}

// computeSpace calculates the free space for volumes. It excludes the space kept for other users of the disk and the
// space that is promised to volumes but not yet allocated.
func (p *Pool) computeSpace() (poolSpace, error) {
	st, err := p.statfs()
	if err != nil {
		return poolSpace{}, err
	}
	u, err := p.measureUsage(p.checkReflink() == nil)
	if err != nil {
		return poolSpace{}, err
	}
	u.sparseSizes += p.backupBytes.Load()
	s := poolSpace{
		poolUsage: u, diskSize: int64(st.Blocks) * st.Bsize, diskAvailable: int64(st.Bavail) * st.Bsize,
		overcommitRatio: int64(p.cfg.OvercommitRatio), isExt4: st.Type == unix.EXT4_SUPER_MAGIC,
	}
	s.bytesReservedForHost = p.cfg.Spare(s.diskSize)
	return s.afterFreeing(0), nil
}

// spaceWarning explains why writes to volumes that are not full can fail. It returns "" if they cannot.
func (p *Pool) spaceWarning(s poolSpace) string {
	switch unwritten := s.sparseSizes - s.sparseAllocated; {
	case s.reservationShortfall > s.diskAvailable:
		return fmt.Sprintf("pool %s: its volumes lack %s of their reserved blocks, as after fstrim or a snapshot, and the disk of %s has only %s free: "+
			"writes in volumes can fail; free space on that disk", p.cfg.Name, disks.Bytes(s.reservationShortfall), p.cfg.Dir, disks.Bytes(s.diskAvailable))
	case s.diskAvailable-s.reservationShortfall < min(unwritten, max(s.bytesReservedForHost, lowSpaceThreshold)):
		return fmt.Sprintf("pool %s is overcommitted and the disk of %s has only %s free: writes in its volumes fail when the disk is full; free space on that disk",
			p.cfg.Name, p.cfg.Dir, disks.Bytes(s.diskAvailable-s.reservationShortfall))
	}
	return ""
}

// Pool returns the pool's status.
func (p *Pool) Pool(context.Context) disks.Pool {
	out := disks.Pool{Name: p.cfg.Name, Where: p.cfg.Dir}
	lock, err := p.lockDir()
	if err != nil {
		out.Message = err.Error()
		return out
	}
	defer lock.unlock()
	s, err := p.computeSpace()
	if err == nil {
		err = p.checkWritable()
	}
	if err != nil {
		out.Message = err.Error()
		return out
	}
	s = s.afterFreeing(s.trashBytes)
	out.Method, out.FSTypes, out.Volumes = disks.Image, filesystem.Types(), s.volumes
	out.Capacity, out.Free, out.Largest = s.totalFileSize+s.free, s.free, s.maxNewVolumeSize
	out.SnapshotCount, out.Message = s.snapshots, p.spaceWarning(s)
	if p.allowsOvercommit() {
		out.OvercommitRatio = p.cfg.OvercommitRatio
	}
	if err := p.checkReflink(); err != nil {
		out.Limits = "no snapshots of volumes in use: " + err.Error()
	} else {
		out.Snapshots = true
	}
	return out
}
