package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/disks/filesystem"
)

const (
	unit = 1 << 20 // volumes are multiples of it
	// ext4Most is the size of the biggest file on ext4, with its blocks of 4096 bytes.
	ext4Most = 16<<40 - unit
	// lowSpace is the least free space at which an overcommitted pool reports no problem.
	lowSpace = 64 << 20
)

// reserve takes blocks of the disk for that part of the file, which grows if need be. What is
// written there stays.
func reserve(f *os.File, from, to int64) error {
	for {
		err := unix.Fallocate(int(f.Fd()), 0, from, to-from)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// space is what the pool has and owes.
type space struct {
	usage
	free, largest int64 // for new volumes
	reservable    int64 // for volumes that are not sparse; less than free in an overcommitted pool
	left          int64 // on the file system
	kept          int64 // for others on the same disk
}

func (p *Pool) statfs() (st unix.Statfs_t, err error) {
	if err := unix.Statfs(p.cfg.Dir, &st); err != nil {
		return st, fmt.Errorf("pool %s: ask the file system of %s: %w", p.cfg.Name, p.cfg.Dir, err)
	}
	return st, nil
}

// writable refuses a disk that the kernel or somebody has made read-only since it was tried. Volumes
// can still be read, and pods can end.
func (p *Pool) writable() error {
	st, err := p.statfs()
	if err == nil && st.Flags&unix.ST_RDONLY != 0 {
		err = disks.Errorf(disks.FailedPrecondition, "pool %s: the file system of %s is read-only, as the kernel makes one whose disk fails: see `journalctl -k`", p.cfg.Name, p.cfg.Dir)
	}
	return err
}

func (p *Pool) overcommits() bool { return p.cfg.OvercommitRatio > 1 }

// usage is what the files of a pool take and have been promised, in bytes.
type usage struct {
	sizes int64 // of all files
	// reserved is what the files that are not sparse hold, and owed what they lack: holes, and blocks
	// that they share, which need new ones when they are written to.
	reserved, owed int64
	// sparseSizes are the sizes of the sparse files, and sparseHeld the blocks that are theirs alone.
	sparseSizes, sparseHeld int64
	volumes, snapshots      int
}

// measure adds up the pool's files. It asks for shared blocks only if withShared is set.
func (p *Pool) measure(withShared bool) (u usage, err error) {
	for _, kind := range []string{"volumes", "snapshots", ""} {
		pattern := p.path(kind, "*", "disk")
		if kind == "" {
			pattern = p.path(".new-*", "disk")
		}
		files, err := filepath.Glob(pattern)
		if err != nil {
			return usage{}, err
		}
		for _, name := range files {
			if err := u.add(kind, name, withShared); err != nil && !errors.Is(err, os.ErrNotExist) { // deleted since, or not ours
				return usage{}, fmt.Errorf("pool %s: %s: %w", p.cfg.Name, name, err)
			}
		}
	}
	return u, nil
}

// add counts one file. An empty kind stands for one that is being made.
func (u *usage) add(kind, name string, withShared bool) error {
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
	// A source's shared blocks are counted at its copies.
	if withShared && (kind == "" || m.From != disks.Source{}) {
		n, err := sharedBytes(name)
		if err != nil {
			return err
		}
		held = max(held-n, 0)
	}
	u.sizes += f.Size
	if m.Sparse {
		u.sparseSizes, u.sparseHeld = u.sparseSizes+f.Size, u.sparseHeld+held
	} else {
		u.reserved, u.owed = u.reserved+held, u.owed+f.Size-held
	}
	switch kind {
	case "volumes":
		u.volumes++
	case "snapshots":
		u.snapshots++
	}
	return nil
}

// Reserved returns the device number of the pool's file system, and how many bytes of it are reserved for
// volumes and snapshots. It changes nothing on the disk.
func (p *Pool) Reserved() (device uint64, bytes int64, err error) {
	var st unix.Stat_t
	if err := unix.Stat(p.cfg.Dir, &st); err != nil {
		return 0, 0, fmt.Errorf("pool %s: stat %s: %w", p.cfg.Name, p.cfg.Dir, err)
	}
	u, err := p.measure(false)
	return st.Dev, u.reserved, err
}

// look counts what is free for volumes: not what is kept for others on the same disk, and not
// what volumes have been promised and do not hold.
func (p *Pool) look() (space, error) {
	st, err := p.statfs()
	if err != nil {
		return space{}, err
	}
	u, err := p.measure(p.clones() == nil)
	if err != nil {
		return space{}, err
	}
	s := space{usage: u, left: int64(st.Bavail) * st.Bsize, kept: p.cfg.Spare(int64(st.Blocks) * st.Bsize)}
	usable := max(s.left-u.owed-s.kept, 0)
	s.reservable = max(usable-(u.sparseSizes-u.sparseHeld), 0) / unit * unit
	s.free = s.reservable
	if ratio := int64(p.cfg.OvercommitRatio); p.overcommits() {
		s.reservable = usable / unit * unit
		s.free = max(min(ratio*(usable+u.sparseHeld)-u.sparseSizes, ratio*usable), 0) / unit * unit
	}
	s.largest = s.free
	if st.Type == unix.EXT4_SUPER_MAGIC {
		s.largest = min(s.largest, ext4Most)
	}
	return s, nil
}

// problem says why writes to volumes that are not full can fail, or "".
func (p *Pool) problem(s space) string {
	switch unwritten := s.sparseSizes - s.sparseHeld; {
	case s.owed > s.left:
		return fmt.Sprintf("pool %s: its volumes lack %s of their reserved blocks, as after fstrim or a snapshot, and the disk of %s has only %s free: "+
			"writes in volumes can fail; free space on that disk", p.cfg.Name, disks.Bytes(s.owed), p.cfg.Dir, disks.Bytes(s.left))
	case s.left-s.owed < min(unwritten, max(s.kept, lowSpace)):
		return fmt.Sprintf("pool %s is overcommitted and the disk of %s has only %s free: writes in its volumes fail when the disk is full; free space on that disk",
			p.cfg.Name, p.cfg.Dir, disks.Bytes(s.left-s.owed))
	}
	return ""
}

// Pool says how the pool is.
func (p *Pool) Pool(context.Context) disks.Pool {
	out := disks.Pool{Name: p.cfg.Name, Where: p.cfg.Dir}
	in, err := p.enter()
	if err != nil {
		out.Message = err.Error()
		return out
	}
	defer in.done()
	s, err := p.look()
	if err == nil {
		err = p.writable()
	}
	if err != nil {
		out.Message = err.Error()
		return out
	}
	out.Method, out.FSTypes, out.Volumes = disks.Image, filesystem.Types(), s.volumes
	out.Capacity, out.Free, out.Largest = s.sizes+s.free, s.free, s.largest
	out.SnapshotCount, out.Message = s.snapshots, p.problem(s)
	if p.overcommits() {
		out.OvercommitRatio = p.cfg.OvercommitRatio
	}
	if err := p.clones(); err != nil {
		out.Limits = "no snapshots of volumes in use: " + err.Error()
	} else {
		out.Snapshots = true
	}
	return out
}
