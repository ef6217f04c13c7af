package restic

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/workdir"
)

// A supplement is a directory at the root of a snapshot, with what restic cannot save in its place. Most snapshots have
// none. This is a stored format, which docs/reference/backup-format.md describes.
const (
	supplementPrefix = ".tripod-supplement-"
	indexName        = "index.jsonl"
	packedName       = "sparse"
	// maxMovedPaths keeps restic's arguments within the kernel's limit.
	maxMovedPaths = 256
	// keptFlags have the same values in statx(2) and in FS_IOC_SETFLAGS.
	keptFlags = unix.STATX_ATTR_IMMUTABLE | unix.STATX_ATTR_APPEND | unix.STATX_ATTR_NODUMP
)

// entry is a line of the index. Paths are relative to the volume's root, and need not be UTF-8.
type entry struct {
	Path []byte `json:"path"`
	// Type has the file's S_IFMT bits. It is 0 in the entries that move or pack a file.
	Type uint32 `json:"type,omitempty"`
	// Holder is the subdirectory of the supplement that has this directory.
	Holder string `json:"holder,omitempty"`
	// Packed is set for a file whose data is next in the supplement's packed file.
	Packed *packedFile `json:"packed,omitempty"`
	// LinkTo is the path of which this one is a hard link.
	LinkTo   []byte     `json:"linkTo,omitempty"`
	Xattrs   []xattr    `json:"xattrs,omitempty"`
	Modified *timestamp `json:"modified,omitempty"`
	Flags    uint32     `json:"flags,omitempty"`
}

type packedFile struct {
	metadata
	Size int64 `json:"size"`
}

type timestamp struct {
	Seconds     int64 `json:"seconds"`
	Nanoseconds int64 `json:"nanoseconds"`
}

// canSetFlags reports whether FS_IOC_SETFLAGS works for a type of file. On ext4, the other types still inherit nodump.
func canSetFlags(mode uint32) bool {
	return mode&unix.S_IFMT == unix.S_IFREG || mode&unix.S_IFMT == unix.S_IFDIR
}

// isMangledByRestic reports whether restic may store an attribute under another name. It replaces bytes that are not
// UTF-8 with U+FFFD, so a restore takes all names with that character from the supplement.
func isMangledByRestic(xattrName string) bool { return strings.ContainsRune(xattrName, utf8.RuneError) }

// supplement builds a supplement in a temporary directory. restic saves a path under its name without the leading "../",
// so it reaches the directory through a symbolic link beside the volume's mount point.
type supplement struct {
	name, volumeDir string
	work, index     *os.File
	buffer          *bufio.Writer
	entries         int
	// deepDirs are the moved directories, each before those that it contains. holders has their open parents.
	deepDirs []string
	holders  []*os.File
	packed   []*sparseFile
}

func newSupplement(tempDir, volumeDir string) (*supplement, error) {
	work, err := workdir.New(tempDir, workDirPrefix)
	if err != nil {
		return nil, fmt.Errorf("create a directory for restic: %w", err)
	}
	index, err := os.Create(filepath.Join(work.Name(), indexName))
	if err != nil {
		workdir.Remove(work)
		return nil, err
	}
	removeStaleLinks(filepath.Dir(volumeDir))
	name := supplementPrefix + strings.ToLower(rand.Text()) // A pod cannot give a file the same name.
	return &supplement{name: name, volumeDir: volumeDir, work: work, index: index, buffer: bufio.NewWriter(index)}, nil
}

// removeStaleLinks removes the links of killed processes. A link that is in use leads to a directory.
func removeStaleLinks(dir string) {
	entries, _ := os.ReadDir(dir) // A remaining link does no harm.
	for _, e := range entries {
		if e.Type() != fs.ModeSymlink || !strings.HasPrefix(e.Name(), supplementPrefix) {
			continue
		}
		link := filepath.Join(dir, e.Name())
		if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
			_ = os.Remove(link)
		}
	}
}

func (s *supplement) link() string { return filepath.Join(filepath.Dir(s.volumeDir), s.name) }

func (s *supplement) remove() {
	_ = os.Remove(s.link()) // It may not exist.
	for _, holder := range s.holders {
		holder.Close()
	}
	s.index.Close()
	workdir.Remove(s.work)
}

func (s *supplement) add(e entry) error {
	s.entries++
	return json.NewEncoder(s.buffer).Encode(e)
}

// finish adds the directories and files that are moved, and updates the inventory to what restic will read.
func (s *supplement) finish(ctx context.Context, root *os.File, in *inventory) error {
	for _, path := range slices.Backward(in.deepDirs) {
		if err := s.moveDir(root, path); err != nil {
			return err
		}
		in.dirs++
	}
	var disk unix.Statfs_t
	if err := unix.Fstatfs(int(s.work.Fd()), &disk); err != nil {
		return os.NewSyscallError("statfs", err)
	}
	// The temporary file must not fill the host's disk.
	s.packed = chooseFilesToPack(in.sparse, maxMovedPaths-len(s.deepDirs), int64(disk.Bavail)*disk.Bsize/10)
	if err := s.packFiles(ctx, root, in); err != nil {
		return err
	}
	if s.entries == 0 {
		return nil
	}
	if err := s.buffer.Flush(); err != nil {
		return err
	}
	if err := in.countFile(s.index); err != nil {
		return err
	}
	in.dirs++
	return os.Symlink(s.work.Name(), s.link())
}

// countFile adds a file of the supplement that has just been written.
func (c *counts) countFile(file *os.File) error {
	size, err := file.Seek(0, io.SeekCurrent)
	c.files++
	c.bytes += uint64(size)
	return err
}

// moveDir lets restic reach a directory's parent as a numbered subdirectory of the supplement.
func (s *supplement) moveDir(root *os.File, path string) error {
	parent, _, err := openParent(root, path)
	if err != nil {
		return &fs.PathError{Op: "open the parent of", Path: shortenMiddle(path), Err: err}
	}
	number := len(s.holders)
	s.deepDirs, s.holders = append(s.deepDirs, path), append(s.holders, parent)
	target := fmt.Sprintf("/proc/self/fd/%d", firstExtraDescriptor+number)
	if err := os.Symlink(target, filepath.Join(s.work.Name(), strconv.Itoa(number))); err != nil {
		return err
	}
	return s.add(entry{Path: []byte(path), Holder: strconv.Itoa(number)})
}

func (s *supplement) packFiles(ctx context.Context, root *os.File, in *inventory) error {
	if len(s.packed) == 0 {
		return nil
	}
	out, err := os.Create(filepath.Join(s.work.Name(), packedName))
	if err != nil {
		return err
	}
	defer out.Close()
	for _, f := range s.packed {
		if err := s.packFile(ctx, out, root, f); err != nil {
			return &fs.PathError{Op: "pack", Path: shortenMiddle(f.paths[0]), Err: err}
		}
		in.files -= uint64(len(f.paths))
		in.bytes -= uint64(len(f.paths)) * uint64(f.size)
		in.footprint.Bytes -= f.restoredBytes - f.dataBytes
	}
	return in.countFile(out)
}

func (s *supplement) packFile(ctx context.Context, out io.Writer, root *os.File, f *sparseFile) error {
	file, err := openBelow(root, f.paths[0], unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer file.Close()
	m, err := readMetadata(file)
	if err != nil {
		return err
	}
	if err := packExtents(ctx, out, file, f.size); err != nil {
		return err
	}
	if err := s.add(entry{Path: []byte(f.paths[0]), Packed: &packedFile{metadata: m, Size: f.size}}); err != nil {
		return err
	}
	for _, path := range f.paths[1:] {
		if err := s.add(entry{Path: []byte(path), LinkTo: []byte(f.paths[0])}); err != nil {
			return err
		}
	}
	return nil
}

// describe returns the supplement's part of the snapshot's tag, or nil if the snapshot needs no supplement.
func (s *supplement) describe(live bool) *supplementInfo {
	if s.entries == 0 {
		return nil
	}
	return &supplementInfo{Name: s.name, HasDirs: len(s.deepDirs) > 0, HasPacked: len(s.packed) > 0, Live: live}
}

// backupArguments makes restic save the supplement, and leave out the originals of what was moved into it.
func (s *supplement) backupArguments() (args []string) {
	if s.entries == 0 {
		return nil
	}
	target := func(path string) { args = append(args, filepath.Join("..", s.name, path)) }
	exclude := func(path string) { args = append(args, "--exclude="+literalPattern(s.pathForRestic(path))) }
	target(indexName)
	if len(s.packed) > 0 {
		target(packedName)
	}
	for i, path := range s.deepDirs {
		target(filepath.Join(strconv.Itoa(i), filepath.Base(path)))
		exclude(path)
	}
	for _, f := range s.packed {
		for _, path := range f.paths {
			exclude(path)
		}
	}
	return args
}

// pathForRestic returns the absolute path at which restic finds a file in the directory that holds it.
func (s *supplement) pathForRestic(path string) string {
	for i, dir := range slices.Backward(s.deepDirs) {
		if rest, ok := strings.CutPrefix(path, dir+"/"); ok {
			return filepath.Join(s.link(), strconv.Itoa(i), filepath.Base(dir), rest)
		}
	}
	return filepath.Join(s.volumeDir, path)
}
