// Package archive shows a directory or a tar file, compressed or not, as files that can be read again and again, without
// unpacking them.
package archive

import (
	"archive/tar"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"

	_ "crypto/sha256" // for digests
)

// mostFiles is more than a mirror of Debian has for one architecture, and less than a host.
const mostFiles = 100_000

// File is the content of one.
type File struct {
	io.ReaderAt
	Size int64
}

// Bytes is a File in memory.
func Bytes(b []byte) File { return File{bytes.NewReader(b), int64(len(b))} }

// Reader reads it from its beginning.
func (f File) Reader() *io.SectionReader { return io.NewSectionReader(f, 0, f.Size) }

// Digest reads it whole.
func (f File) Digest() (digest.Digest, error) { return digest.FromReader(f.Reader()) }

// Small is its content, if that has no more than limit bytes.
func (f File) Small(limit int64) ([]byte, error) {
	if f.Size > limit {
		return nil, fmt.Errorf("it has more than %d MiB", limit>>20)
	}
	return io.ReadAll(f.Reader())
}

// Tree has files by their paths, which have no leading slash or dot.
type Tree map[string]File

// Opened is what must stay open while Files are read. The zero value is ready.
type Opened struct {
	// Reserve is how many bytes Spool and Tar leave free in the temporary directory.
	Reserve int64
	// Limit is how many bytes Spool and Tar may write there in total. 0 means no limit.
	Limit int64

	files   []*os.File
	spooled int64
}

// Close ends all Files that came of o.
func (o *Opened) Close() {
	for _, f := range o.files {
		_ = f.Close() // nothing that was written is wanted
	}
}

// File opens one on a disk.
func (o *Opened) File(name string) (File, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return File{}, err
	}
	if !fi.Mode().IsRegular() {
		return File{}, fmt.Errorf("%s is no file, nor a link to one", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return File{}, err
	}
	o.files = append(o.files, f)
	return File{f, fi.Size()}, nil
}

// hidden is what desktops leave on a stick beside the files.
func hidden(name string) bool {
	return strings.HasPrefix(name, ".") || name == "lost+found" || name == "System Volume Information" || name == "__MACOSX"
}

// Dir is the files below a directory.
func (o *Opened) Dir(dir string) (Tree, error) {
	t := Tree{}
	return t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name != "." && hidden(e.Name()) && e.IsDir():
			return fs.SkipDir
		case len(t) >= mostFiles:
			return fmt.Errorf("it has more than %d files", mostFiles)
		}
		if fi, err := os.Stat(filepath.Join(dir, name)); err == nil && fi.Mode().IsRegular() && !hidden(e.Name()) {
			t[name], err = o.File(filepath.Join(dir, name))
			return err
		}
		return nil
	})
}

// Decompressed reads a file of gzip, zstd or bzip2 as what it was; nil: it is none of these.
func Decompressed(f File) (io.Reader, error) {
	magic := make([]byte, 4)
	_, _ = f.ReadAt(magic, 0) // a shorter one is none
	switch {
	case bytes.HasPrefix(magic, []byte{0x1f, 0x8b}):
		return gzip.NewReader(f.Reader())
	case bytes.Equal(magic, []byte{0x28, 0xb5, 0x2f, 0xfd}):
		return zstd.NewReader(f.Reader(), zstd.WithDecoderConcurrency(1))
	case bytes.HasPrefix(magic, []byte("BZh")):
		return bzip2.NewReader(f.Reader()), nil
	}
	return nil, nil
}

var errNotTar = errors.New("it is no tar file, or one that is damaged or cut off: copy it again")

// Tar is the files of an archive.
func (o *Opened) Tar(f File) (Tree, error) {
	plain, err := Decompressed(f)
	if err == nil && plain != nil {
		f, err = o.spoolTar(plain)
	}
	if errors.Is(err, errNotTar) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("decompress it: %w", err)
	}
	t, links, at := Tree{}, map[string]string{}, f.Reader()
	for r := tar.NewReader(at); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil || len(t)+len(links) >= mostFiles {
			return nil, errNotTar
		}
		name := clean(h.Name)
		switch offset, _ := at.Seek(0, io.SeekCurrent); {
		case hidden(path.Base(name)):
		case h.Typeflag == tar.TypeReg:
			t[name] = File{io.NewSectionReader(f, offset, h.Size), h.Size}
		case h.Typeflag == tar.TypeLink:
			links[name] = clean(h.Linkname)
		case h.Typeflag == tar.TypeSymlink: // as docker save writes a layer that it has twice
			links[name] = clean(path.Join(path.Dir(name), h.Linkname))
		}
	}
	for name, to := range links {
		if file, ok := t[to]; ok {
			t[name] = file
		}
	}
	return t, nil
}

func clean(name string) string { return path.Clean("/" + name)[1:] }
