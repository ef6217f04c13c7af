// Package archive provides random access to the files of a directory or an optionally compressed tar archive, without
// extracting them.
package archive

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/imagearchive"

	_ "crypto/sha256" // for digests
)

// maxFiles is large enough for a single-architecture Debian mirror, and small enough to reject a host's whole file
// system.
const maxFiles = 100_000

// maxZstdWindow limits the memory that a zstd stream can demand before any signature has been verified.
const maxZstdWindow = 512 << 20

// File provides random access to the content of a file.
type File struct {
	io.ReaderAt
	Size int64
	// DeniedRead has those read permissions of the group and of others (0o044) that the file lacks, or that the archive
	// around it lacks.
	DeniedRead fs.FileMode
}

func deniedRead(mode fs.FileMode) fs.FileMode { return 0o044 &^ mode }

// Bytes returns a File backed by b.
func Bytes(b []byte) File { return File{ReaderAt: bytes.NewReader(b), Size: int64(len(b))} }

// Reader returns a new reader positioned at the start of the file.
func (f File) Reader() *io.SectionReader { return io.NewSectionReader(f, 0, f.Size) }

// Digest reads the whole file and returns its SHA-256 digest.
func (f File) Digest() (digest.Digest, error) { return digest.FromReader(f.Reader()) }

// ReadAll returns the file's content, or an error if it is larger than limit bytes.
func (f File) ReadAll(limit int64) ([]byte, error) {
	if f.Size > limit {
		return nil, fmt.Errorf("the file is larger than %d MiB", limit>>20)
	}
	return io.ReadAll(f.Reader())
}

// Tree maps relative paths, without a leading "/" or "./", to files.
type Tree map[string]File

// Opened owns the file descriptors behind the Files that its methods return. The zero value is ready to use.
type Opened struct {
	// Reserve is how many bytes Spool and Tar leave free in the temporary directory.
	Reserve int64
	// Limit is how many bytes Spool and Tar may write there in total. 0 means no limit.
	Limit int64

	files        []*os.File
	spooledBytes int64
}

// Close closes all Files that were opened through o.
func (o *Opened) Close() {
	for _, f := range o.files {
		_ = f.Close() // only temporary files were written
	}
}

// File opens a regular file on disk.
func (o *Opened) File(name string) (File, error) {
	fi, err := os.Stat(name)
	if err != nil {
		return File{}, err
	}
	if !fi.Mode().IsRegular() {
		return File{}, fmt.Errorf("%s is not a regular file or a link to one", name)
	}
	f, err := os.Open(name)
	if err != nil {
		return File{}, err
	}
	o.files = append(o.files, f)
	return File{f, fi.Size(), deniedRead(fi.Mode())}, nil
}

// isIgnored reports whether a name is a hidden file or metadata that operating systems leave on removable media.
func isIgnored(name string) bool {
	return strings.HasPrefix(name, ".") || name == "lost+found" || name == "System Volume Information" || name == "__MACOSX"
}

// Dir opens all regular files under a directory, recursively.
func (o *Opened) Dir(dir string) (Tree, error) {
	t := Tree{}
	return t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case name != "." && isIgnored(e.Name()) && e.IsDir():
			return fs.SkipDir
		case len(t) >= maxFiles:
			return fmt.Errorf("the directory contains more than %d files", maxFiles)
		}
		if fi, err := os.Stat(filepath.Join(dir, name)); err == nil && fi.Mode().IsRegular() && !isIgnored(e.Name()) {
			t[name], err = o.File(filepath.Join(dir, name))
			return err
		}
		return nil
	})
}

// Decompressed returns a reader that decompresses a gzip, zstd or bzip2 file. It returns nil for any other format.
func Decompressed(f File) (io.Reader, error) { return DecompressedWithin(new(inputlimit.Expansion), f) }

// DecompressedWithin is Decompressed for a file that shares its limit with others.
func DecompressedWithin(limit *inputlimit.Expansion, f File) (io.Reader, error) {
	compression, err := imagearchive.DetectCompression(f)
	if err != nil || compression == imagearchive.Uncompressed || compression == imagearchive.XZ {
		return nil, err
	}
	plain, err := compression.NewReader(f.Reader(), maxZstdWindow)
	if err != nil {
		return nil, err
	}
	return limit.Reader(plain, f.Size), nil
}

var errNotTar = errors.New("not a tar archive, or damaged or cut off: copy it again")

// Tar returns the files of a tar archive. A compressed archive is first decompressed into a temporary file.
func (o *Opened) Tar(f File) (Tree, error) {
	denied := f.DeniedRead
	plain, err := Decompressed(f)
	if err == nil && plain != nil {
		f, err = o.spoolTar(plain)
	}
	if errors.Is(err, errNotTar) || errors.Is(err, errUnsupportedTar) {
		return nil, err
	}
	if err != nil {
		return nil, fmt.Errorf("decompress the archive: %w", err)
	}
	t, links, section := Tree{}, map[string]string{}, f.Reader()
	var limits entryLimits
	for r := tar.NewReader(section); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, errNotTar
		}
		if err := limits.check(h); err != nil {
			return nil, err
		}
		name := cleanEntryName(h.Name)
		switch offset, _ := section.Seek(0, io.SeekCurrent); {
		case isIgnored(path.Base(name)):
		case h.Typeflag == tar.TypeReg:
			t[name] = File{io.NewSectionReader(f, offset, h.Size), h.Size, denied | deniedRead(fs.FileMode(h.Mode))}
		case h.Typeflag == tar.TypeLink:
			links[name] = cleanEntryName(h.Linkname)
		case h.Typeflag == tar.TypeSymlink: // docker save writes duplicate layers as symlinks
			links[name] = cleanEntryName(path.Join(path.Dir(name), h.Linkname))
		}
		if len(t)+len(links) > maxFiles {
			return nil, fmt.Errorf("%w: it has more than %d files: split it", errUnsupportedTar, maxFiles)
		}
	}
	maps.Copy(t, resolveLinks(t, links))
	return t, nil
}

// resolveLinks returns the links that lead to one of the files in at most maxLinkDepth steps.
func resolveLinks(files Tree, links map[string]string) Tree {
	resolved := Tree{}
	for name, target := range links {
		for depth, isLink := 0, true; isLink && depth < maxLinkDepth; depth++ {
			if file, ok := files[target]; ok {
				resolved[name] = file
				break
			}
			target, isLink = links[target]
		}
	}
	return resolved
}

func cleanEntryName(name string) string { return path.Clean("/" + name)[1:] }
