package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	// maxPathBytes leaves room within PATH_MAX for one more name and for the directory that a restore writes to.
	maxPathBytes = 3400
	// maxDepth bounds the open directories of a scan.
	maxDepth   = 10000
	blockBytes = 4096
)

var fileSystemNames = map[uint32]string{unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "xfs", unix.BTRFS_SUPER_MAGIC: "btrfs"}

// counts are the totals of restic's summary.
type counts struct{ files, dirs, bytes uint64 }

// inventory is the result of reading a volume's metadata independently of restic. Paths are relative to the volume's root.
type inventory struct {
	counts
	// specialFiles counts the symbolic links, devices and FIFOs.
	specialFiles uint64
	footprint    sitebackup.Footprint
	// deepDirs are the directories that must be saved under a shorter path. Each precedes those that contain it.
	deepDirs []string
	sparse   map[fileID]*sparseFile
	// changedAroundParent is set if a file's change time cannot prove that the parent snapshot has its content.
	changedAroundParent bool
}

type fileID struct{ device, inode uint64 }

// scanner builds an inventory, and adds what restic cannot represent to a supplement.
type scanner struct {
	inventory
	options    VolumeOptions
	supplement *supplement
	names      []string          // the path of the current file
	firstNames map[fileID]string // of the special files that have several names
	xattrs     *xattrReader
	inodes     float64
}

func scan(ctx context.Context, root *os.File, options VolumeOptions, s *supplement) (inventory, error) {
	var stat unix.Statfs_t
	if err := unix.Fstatfs(int(root.Fd()), &stat); err != nil {
		return inventory{}, os.NewSyscallError("statfs", err)
	}
	scanner := &scanner{options: options, supplement: s, firstNames: map[fileID]string{}, xattrs: new(xattrReader)}
	scanner.sparse = map[fileID]*sparseFile{}
	scanner.footprint = sitebackup.Footprint{FSType: fileSystemNames[uint32(stat.Type)], UsedBytes: int64(stat.Blocks-stat.Bfree) * stat.Bsize}
	if _, err := scanner.visit(ctx, root, "."); err != nil {
		return inventory{}, err
	}
	scanner.footprint.Inodes = int64(math.Round(scanner.inodes))
	scanner.dirs-- // restic does not count the root.
	return scanner.inventory, nil
}

func (s *scanner) path() string { return strings.Join(s.names, "/") }

func (s *scanner) errorAt(op string, err error) error {
	return &fs.PathError{Op: op, Path: shortenMiddle(s.path()), Err: err}
}

// visit scans a file or a whole directory. It returns the length of the longest path below it that restic reads in place.
func (s *scanner) visit(ctx context.Context, parent *os.File, name string) (longestPath int, err error) {
	var stat unix.Statx_t
	if err := unix.Statx(int(parent.Fd()), name, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS, &stat); err != nil {
		return 0, s.errorAt("stat", err)
	}
	id := fileID{unix.Mkdev(stat.Dev_major, stat.Dev_minor), stat.Ino}
	var e entry
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFSOCK:
		return 0, nil
	case unix.S_IFDIR:
		s.dirs++
		s.addToFootprint(int64(stat.Blocks)*512, 1)
		longestPath, err = s.visitDir(ctx, parent, name)
	case unix.S_IFREG:
		err = s.visitFile(parent, name, id, &stat)
	default:
		s.specialFiles++
		s.addToFootprint(int64(stat.Blocks)*512, 1)
		if first, ok := s.firstNames[id]; ok {
			e.LinkTo = []byte(first)
		} else if stat.Nlink > 1 {
			s.firstNames[id] = s.path()
		}
	}
	if err != nil {
		return 0, err
	}
	if e.Xattrs, err = s.xattrs.read(pathBelow(parent, name), isMangledByRestic); err != nil {
		return 0, s.errorAt("read the extended attributes of", err)
	}
	// restic restores a time as a number of nanoseconds, which ends in the year 2262.
	if limit := int64(math.MaxInt64 / time.Second); stat.Mtime.Sec >= limit || stat.Mtime.Sec <= -limit {
		e.Modified = &timestamp{Seconds: stat.Mtime.Sec, Nanoseconds: int64(stat.Mtime.Nsec)}
	}
	if canSetFlags(uint32(stat.Mode)) {
		e.Flags = uint32(stat.Attributes & keptFlags)
	}
	if e.LinkTo == nil && e.Xattrs == nil && e.Modified == nil && e.Flags == 0 {
		return longestPath, nil
	}
	e.Path, e.Type = []byte(s.path()), uint32(stat.Mode&unix.S_IFMT)
	return longestPath, s.supplement.add(e)
}

func (s *scanner) addToFootprint(bytes, links int64) {
	s.inodes += 1 / float64(links)
	s.footprint.Bytes += min(bytes/links, math.MaxInt64-s.footprint.Bytes)
}

func (s *scanner) visitDir(ctx context.Context, parent *os.File, name string) (longestPath int, err error) {
	if len(s.names) > maxDepth {
		return 0, fmt.Errorf("the volume has directories that are nested more than %d deep: remove them", maxDepth)
	}
	dir, err := openBelow(parent, name, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return 0, s.errorAt("open", err)
	}
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return longestPath, nil
		}
		if err != nil {
			return 0, s.errorAt("list", errors.Unwrap(err))
		}
		for _, name := range names {
			length, err := s.visitChild(ctx, dir, name)
			if err != nil {
				return 0, err
			}
			longestPath = max(longestPath, length)
		}
	}
}

// visitChild returns the length of the longest path that begins with name and that restic reads in place.
func (s *scanner) visitChild(ctx context.Context, dir *os.File, name string) (int, error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	s.names = append(s.names, name)
	defer func() { s.names = s.names[:len(s.names)-1] }()
	below, err := s.visit(ctx, dir, name)
	if s.options.Live && hasVanished(err) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	if length := len(name) + 1 + below; length <= maxPathBytes {
		return length, nil
	}
	if len(s.deepDirs) == maxMovedPaths {
		return 0, fmt.Errorf("the volume has more than %d directories with paths of over %d bytes: remove or rename them", maxMovedPaths, maxPathBytes)
	}
	s.deepDirs = append(s.deepDirs, s.path())
	return len(name), nil
}

// hasVanished reports whether an error means that a file was deleted or replaced.
func hasVanished(err error) bool {
	return slices.ContainsFunc([]error{unix.ENOENT, unix.ENOTDIR, unix.ELOOP, unix.ENODATA}, func(target error) bool { return errors.Is(err, target) })
}

func (s *scanner) visitFile(parent *os.File, name string, id fileID, stat *unix.Statx_t) error {
	s.files++
	s.bytes += stat.Size
	s.changedAroundParent = s.changedAroundParent || s.options.Parent.mayLackChangeAt(time.Unix(stat.Ctime.Sec, int64(stat.Ctime.Nsec)))
	size := int64(stat.Size)
	restoredBytes := min(size, math.MaxInt64-blockBytes) + blockBytes - 1
	restoredBytes -= restoredBytes % blockBytes
	if f := s.sparse[id]; f != nil {
		f.paths = append(f.paths, s.path())
		return nil
	}
	links := max(int64(stat.Nlink), 1)
	if int64(stat.Blocks)*512 < size && size > blockBytes {
		f, err := measureSparseFile(parent, name, size)
		if err != nil {
			return s.errorAt("find the holes of", err)
		}
		restoredBytes = min(restoredBytes, f.restoredBytes)
		if f.isWorthPacking() && len(s.sparse) < maxSparseFiles {
			f.paths, s.sparse[id], links = []string{s.path()}, &f, 1
		}
	}
	// Each name stands for its share of the file, so that hard links need not be remembered.
	s.addToFootprint(restoredBytes, links)
	return nil
}
