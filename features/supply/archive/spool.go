package archive

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// alwaysAllowedSpoolBytes is how many bytes are spooled regardless of Reserve, so that small files work on a disk with little room.
	alwaysAllowedSpoolBytes = 64 << 20
	// maxTrailingPaddingBytes is how many bytes may follow the end of a compressed tar archive. Writers pad it to a few blocks.
	maxTrailingPaddingBytes = 16 << 20
)

// spoolFile is a temporary file without a name. Writes to it obey the Reserve and Limit of its owner.
type spoolFile struct {
	owner *Opened
	dir   string
	file  *os.File
	size  int64
	err   error // the error of the failed write
}

// newSpoolFile creates a spoolFile in TMPDIR, or else in /var/tmp because /tmp may be in memory.
func (o *Opened) newSpoolFile() (*spoolFile, error) {
	dir := cmp.Or(os.Getenv("TMPDIR"), "/var/tmp")
	f, err := os.CreateTemp(dir, "tripod-")
	if err != nil {
		return nil, err
	}
	o.files = append(o.files, f)
	return &spoolFile{owner: o, dir: dir, file: f}, os.Remove(f.Name())
}

// checkSpaceFor returns an error if n more bytes must not be written.
func (s *spoolFile) checkSpaceFor(n int64) error {
	o := s.owner
	if o.Limit > 0 && n > o.Limit-o.spooledBytes {
		return fmt.Errorf("it expands to more than the limit of %d MiB", o.Limit>>20)
	}
	var st syscall.Statfs_t
	if n <= alwaysAllowedSpoolBytes-o.spooledBytes || syscall.Statfs(s.dir, &st) != nil {
		return nil
	}
	if n > int64(st.Bavail)*int64(st.Bsize)-o.Reserve {
		return fmt.Errorf("it does not fit into %s, where %d MiB must stay free: make room there, or set TMPDIR to another disk", s.dir, o.Reserve>>20)
	}
	return nil
}

func (s *spoolFile) Write(p []byte) (n int, err error) {
	if s.err = s.checkSpaceFor(int64(len(p))); s.err == nil {
		n, s.err = s.file.Write(p)
	}
	s.size += int64(n)
	s.owner.spooledBytes += int64(n)
	return n, s.err
}

// Spool copies r to an unnamed temporary file, subject to Reserve and Limit.
func (o *Opened) Spool(r io.Reader) (File, error) {
	s, err := o.newSpoolFile()
	if err != nil {
		return File{}, err
	}
	_, err = io.Copy(s, r)
	return File{ReaderAt: s.file, Size: s.size}, err
}

// spoolTar is Spool for a tar stream. It checks each header before it writes the content behind it, so that a stream that is
// no tar archive, or that announces more than fits, is refused at once.
func (o *Opened) spoolTar(r io.Reader) (File, error) {
	s, err := o.newSpoolFile()
	if err != nil {
		return File{}, err
	}
	entries := tar.NewReader(io.TeeReader(r, s))
	var limits entryLimits
	for {
		h, err := entries.Next()
		if s.err != nil {
			return File{}, s.err
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if errors.Is(err, inputlimit.ErrExceeded) {
			return File{}, err
		}
		if err != nil {
			return File{}, errNotTar
		}
		if err := limits.check(h); err != nil {
			return File{}, err
		}
		if err := s.checkSpaceFor(h.Size); err != nil {
			return File{}, err
		}
	}
	// The decompressor verifies its checksum only at the end of the stream.
	if _, err := io.CopyN(io.Discard, r, maxTrailingPaddingBytes); !errors.Is(err, io.EOF) {
		return File{}, cmp.Or(err, errNotTar)
	}
	return File{ReaderAt: s.file, Size: s.size}, nil
}
