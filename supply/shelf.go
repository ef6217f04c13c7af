package supply

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/opencontainers/go-digest"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/supply/oci"
)

const (
	// Reserve is left free on a shelf's disk: the store may be there too.
	Reserve = 2 << 30
	// patience is how long a blob waits for its item, and an upload for its next byte.
	patience = time.Hour
	// startupGrace is how long a blob that is found at the start stays without an item. The cluster may have been restored
	// from the wrong snapshot, and no snapshot could bring the blobs back.
	startupGrace = 24 * time.Hour
)

// Errors of a Shelf.
var (
	ErrFull    = errors.New("no room")
	ErrChanged = errors.New("its bytes are not those of its digest")
)

// Shelf is the blobs of one peer: files that are named by their digests, and whole. It is safe for concurrent use.
type Shelf struct {
	dir   string
	limit int64
	lost  chan struct{} // has a value when a blob has gone

	mu      sync.Mutex
	sizes   map[digest.Digest]int64
	used    int64                       // by these, and by uploads
	awaited map[digest.Digest]time.Time // somebody has shown that an item will have them
	held    map[digest.Digest]int       // by so many who are adding one
	pushed  map[digest.Digest]bool      // uploaded through the registry
	uploads map[string]*Upload
}

// OpenShelf opens that in a directory, which is made with the first blob. It takes no more than limit bytes. With
// an error it has what could be read.
func OpenShelf(dir string, limit int64) (*Shelf, error) {
	s := &Shelf{dir: dir, limit: limit, lost: make(chan struct{}, 1), sizes: map[digest.Digest]int64{}, awaited: map[digest.Digest]time.Time{}, held: map[digest.Digest]int{}, pushed: map[digest.Digest]bool{}, uploads: map[string]*Upload{}}
	var errs []error
	for _, algorithm := range []digest.Algorithm{digest.SHA256, digest.SHA512} {
		entries, err := os.ReadDir(s.blobDir(algorithm))
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for _, e := range entries {
			d := digest.NewDigestFromEncoded(algorithm, e.Name())
			if fi, err := e.Info(); err == nil && fi.Mode().IsRegular() && oci.Valid(d) == nil {
				s.sizes[d], s.awaited[d] = fi.Size(), time.Now().Add(startupGrace-patience)
				s.used += fi.Size()
			}
		}
	}
	return s, errors.Join(append(errs, os.RemoveAll(s.uploadDir()))...)
}

func (s *Shelf) blobDir(a digest.Algorithm) string { return filepath.Join(s.dir, a.String()) }
func (s *Shelf) uploadDir() string                 { return filepath.Join(s.dir, "uploads") }
func (s *Shelf) path(d digest.Digest) string {
	return filepath.Join(s.blobDir(d.Algorithm()), d.Encoded())
}

// Has tells a blob's size, as the disk has it now.
func (s *Shelf) Has(d digest.Digest) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has(d)
}

func (s *Shelf) has(d digest.Digest) (int64, bool) {
	size, ok := s.sizes[d]
	if !ok {
		return 0, false
	}
	fi, err := os.Stat(s.path(d))
	if errors.Is(err, fs.ErrNotExist) || err == nil && fi.Size() != size {
		s.drop(d)
		return 0, false
	}
	return size, err == nil
}

// Await is Has for one who will add an item with the blob: it stays for that.
func (s *Shelf) Await(d digest.Digest) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size, ok := s.has(d)
	if ok {
		s.awaited[d] = time.Now()
	}
	return size, ok
}

// MarkPushed records that a registry client has uploaded a blob. The mark lasts until the blob is dropped or the process ends.
func (s *Shelf) MarkPushed(d digest.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.sizes[d]; ok {
		s.pushed[d] = true
	}
}

// IsPushed reports whether MarkPushed was called for a blob.
func (s *Shelf) IsPushed(d digest.Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pushed[d]
}

// hold keeps blobs for as long as it takes, until release is called.
func (s *Shelf) hold(blobs map[digest.Digest]int64) (release func()) {
	count := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for d := range blobs {
			if s.held[d] += n; s.held[d] == 0 {
				delete(s.held, d)
			}
		}
	}
	count(1)
	return func() { count(-1) }
}

func (s *Shelf) drop(d digest.Digest) {
	_ = os.Remove(s.path(d)) // what stays is found at the next start
	s.forget(d)
}

// forget has a blob be fetched again, and leaves its file until then.
func (s *Shelf) forget(d digest.Digest) {
	s.used -= s.sizes[d]
	delete(s.sizes, d)
	delete(s.awaited, d)
	delete(s.pushed, d)
	select {
	case s.lost <- struct{}{}:
	default:
	}
}

// Put takes a blob, which is on the disk when it returns.
func (s *Shelf) Put(d digest.Digest, r io.Reader) error {
	u, err := s.Begin()
	if err != nil {
		return err
	}
	defer u.Cancel()
	if err := u.Append(r); err != nil {
		return err
	}
	return u.Finish(d)
}

// Space says how many bytes the shelf has, and how many more it takes.
func (s *Shelf) Space() (used, room int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, s.room()
}

func (s *Shelf) room() int64 {
	var st unix.Statfs_t
	if unix.Statfs(s.dir, &st) != nil && unix.Statfs(filepath.Dir(s.dir), &st) != nil {
		return 0
	}
	return max(0, min(s.limit-s.used, int64(st.Bavail)*st.Bsize-Reserve))
}

func (s *Shelf) full(more int64) error {
	if s.used+more > s.limit {
		return fmt.Errorf("%w: the supply has %d MiB, is to take %d more, and may have %d: `controld supply remove` something, or raise supplyLimit in controld.yaml", ErrFull, s.used>>20, more>>20+1, s.limit>>20)
	}
	return fmt.Errorf("%w: less than %d GiB would be free on the disk of %s: make room there, or `controld supply remove` something", ErrFull, Reserve>>30, s.dir)
}

// Fits says why so many more bytes do not.
func (s *Shelf) Fits(more int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if more > s.room() {
		return s.full(more)
	}
	return nil
}

func (s *Shelf) take(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > s.room() {
		return s.full(n)
	}
	s.used += n
	return nil
}

// sweep removes what the catalog is without and nobody waits for. was is the catalog of the sweep before.
func (s *Shelf) sweep(was, is map[digest.Digest]int64) {
	s.mu.Lock()
	var stale []*Upload
	for _, u := range s.uploads {
		if time.Since(u.heard) > patience {
			stale = append(stale, u)
		}
	}
	for d := range s.sizes {
		_, had := was[d]
		_, has := is[d]
		switch at, awaited := s.awaited[d]; {
		case has && !had:
			delete(s.awaited, d)
		case !has && s.held[d] == 0 && (!awaited || time.Since(at) > patience):
			s.drop(d)
		}
	}
	s.mu.Unlock()
	for _, u := range stale {
		u.Cancel()
	}
}

// Blob is one that is being read. Read from its beginning to its end, it is held against its digest: the last bytes of
// one that the disk has spoilt are not given, and the shelf drops it.
type Blob struct {
	file  *os.File
	shelf *Shelf
	want  digest.Digest
	size  int64

	at     int64
	hash   digest.Digester
	hashed int64
}

// Open opens a blob; fs.ErrNotExist where it is not there.
func (s *Shelf) Open(d digest.Digest) (*Blob, error) {
	size, ok := s.Has(d)
	if !ok {
		return nil, fs.ErrNotExist
	}
	f, err := os.Open(s.path(d))
	if err != nil {
		return nil, err
	}
	return &Blob{file: f, shelf: s, want: d, size: size, hash: d.Algorithm().Digester()}, nil
}

// Size is that of the whole.
func (b *Blob) Size() int64 { return b.size }

// Close implements io.Closer.
func (b *Blob) Close() error { return b.file.Close() }

// Seek implements io.Seeker.
func (b *Blob) Seek(offset int64, whence int) (_ int64, err error) {
	b.at, err = b.file.Seek(offset, whence)
	return b.at, err
}

func (b *Blob) Read(p []byte) (int, error) {
	n, err := b.file.Read(p)
	spoilt, unread := false, err != nil && !errors.Is(err, io.EOF)
	if b.at == b.hashed && n > 0 {
		_, _ = b.hash.Hash().Write(p[:n]) // a hash takes all
		b.hashed += int64(n)
		spoilt = b.hashed == b.size && b.hash.Digest() != b.want
	}
	b.at += int64(n)
	if !spoilt && !unread {
		return n, err
	}
	b.shelf.mu.Lock()
	defer b.shelf.mu.Unlock()
	if unread { // the disk may be well again, and this the only copy
		b.shelf.forget(b.want)
		return 0, err
	}
	b.shelf.drop(b.want)
	return 0, fmt.Errorf("%s: %w", b.file.Name(), ErrChanged)
}

// commit gives a flushed upload its name.
func (s *Shelf) commit(u *Upload, d digest.Digest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.MkdirAll(s.blobDir(d.Algorithm()), 0o700); err != nil {
		return err
	}
	if err := atomicfile.Rename(u.path, s.path(d)); err != nil {
		return err
	}
	delete(s.uploads, u.ID)
	s.used -= s.sizes[d]
	s.sizes[d], s.awaited[d] = u.size, time.Now()
	return nil
}
