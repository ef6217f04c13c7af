package supportbundle

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"io"
	"sync"
	"time"
)

const tarBlockBytes = 512

// archive writes a compressed tar file with one top-level directory. It is safe for concurrent use.
type archive struct {
	directory string
	created   time.Time

	mu   sync.Mutex
	gzip *gzip.Writer
	tar  *tar.Writer
	free int64 // in uncompressed bytes
	err  error // the first write error
}

// newArchive returns an archive whose files, apart from the index, may take the given space.
func newArchive(w io.Writer, space int64, created time.Time) *archive {
	compressor := gzip.NewWriter(w)
	return &archive{
		directory: "support-bundle-" + created.UTC().Format("20060102-150405") + "/", created: created.Truncate(time.Second),
		gzip: compressor, tar: tar.NewWriter(compressor), free: space,
	}
}

func (a *archive) freeBytes() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.free
}

// add writes a file, unless it does not fit.
func (a *archive) add(path string, content []byte) (fits bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	size := int64(len(content) + 2*tarBlockBytes) // with the header and the padding
	if len(a.directory+path) > 100 {              // A longer name may need an extended header.
		size += 2 * tarBlockBytes
	}
	if size > a.free {
		return false, a.err
	}
	a.free -= size
	a.write(path, content)
	return true, a.err
}

func (a *archive) write(path string, content []byte) {
	if a.err == nil {
		a.err = a.tar.WriteHeader(&tar.Header{Name: a.directory + path, Mode: 0o600, Size: int64(len(content)), ModTime: a.created})
	}
	if a.err == nil {
		_, a.err = a.tar.Write(content)
	}
}

// finish writes the index and the end of the archive.
func (a *archive) finish(index string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.write("index.txt", []byte(index))
	tarErr := a.tar.Close()
	gzipErr := a.gzip.Close()
	return cmp.Or(a.err, tarErr, gzipErr)
}
