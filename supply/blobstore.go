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
	// Reserve is the number of bytes left free on the blob store's disk, which may also hold the cluster's store.
	Reserve = 2 << 30
	// pendingTTL is how long an unreferenced blob or an idle upload is retained.
	pendingTTL = time.Hour
	// startupGrace is how long unreferenced blobs found at startup are retained. The cluster may have been restored
	// from the wrong snapshot, and snapshots do not contain blobs.
	startupGrace = 24 * time.Hour
)

// Errors returned by a BlobStore.
var (
	ErrFull           = errors.New("not enough space")
	ErrDigestMismatch = errors.New("content does not match its digest")
)

// BlobStore is a peer's content-addressed storage: a directory of complete blobs named by digest. It is safe for
// concurrent use.
type BlobStore struct {
	dir   string
	limit int64
	lost  chan struct{} // signaled when a blob is removed or lost

	mu      sync.Mutex
	sizes   map[digest.Digest]int64
	used    int64                       // bytes in blobs and unfinished uploads
	pending map[digest.Digest]time.Time // start of the pendingTTL of blobs that an item is expected to reference
	held    map[digest.Digest]int       // number of running Add calls that use each blob
	pushed  map[digest.Digest]bool      // uploaded through the registry
	uploads map[string]*Upload
}

// OpenBlobStore opens the blob store in dir, which is created on first write. The store holds at most limit bytes. Even
// on error it returns a usable store with the blobs that could be read.
func OpenBlobStore(dir string, limit int64) (*BlobStore, error) {
	s := &BlobStore{dir: dir, limit: limit, lost: make(chan struct{}, 1), sizes: map[digest.Digest]int64{}, pending: map[digest.Digest]time.Time{}, held: map[digest.Digest]int{}, pushed: map[digest.Digest]bool{}, uploads: map[string]*Upload{}}
	var errs []error
	for _, algorithm := range []digest.Algorithm{digest.SHA256, digest.SHA512} {
		entries, err := os.ReadDir(s.blobDir(algorithm))
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for _, e := range entries {
			d := digest.NewDigestFromEncoded(algorithm, e.Name())
			if fi, err := e.Info(); err == nil && fi.Mode().IsRegular() && oci.Valid(d) == nil {
				s.sizes[d], s.pending[d] = fi.Size(), time.Now().Add(startupGrace-pendingTTL)
				s.used += fi.Size()
			}
		}
	}
	return s, errors.Join(append(errs, os.RemoveAll(s.uploadDir()))...)
}

func (s *BlobStore) blobDir(a digest.Algorithm) string { return filepath.Join(s.dir, a.String()) }
func (s *BlobStore) uploadDir() string                 { return filepath.Join(s.dir, "uploads") }
func (s *BlobStore) path(d digest.Digest) string {
	return filepath.Join(s.blobDir(d.Algorithm()), d.Encoded())
}

// Has checks that a blob is on disk and returns its size.
func (s *BlobStore) Has(d digest.Digest) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.has(d)
}

func (s *BlobStore) has(d digest.Digest) (int64, bool) {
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

// Retain is like Has, but also protects the blob from deletion for an hour, so that the caller can add an item that
// references it.
func (s *BlobStore) Retain(d digest.Digest) (int64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	size, ok := s.has(d)
	if ok {
		s.pending[d] = time.Now()
	}
	return size, ok
}

// MarkPushed records that a registry client has uploaded a blob. The mark lasts until the blob is dropped or the process ends.
func (s *BlobStore) MarkPushed(d digest.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.sizes[d]; ok {
		s.pushed[d] = true
	}
}

// IsPushed reports whether MarkPushed was called for a blob.
func (s *BlobStore) IsPushed(d digest.Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pushed[d]
}

// hold protects blobs from deletion until release is called.
func (s *BlobStore) hold(blobs map[digest.Digest]int64) (release func()) {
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

func (s *BlobStore) drop(d digest.Digest) {
	_ = os.Remove(s.path(d)) // a leftover file is found at the next startup
	s.forget(d)
}

// forget marks a blob as missing so that it is fetched again. Its file stays until then.
func (s *BlobStore) forget(d digest.Digest) {
	s.used -= s.sizes[d]
	delete(s.sizes, d)
	delete(s.pending, d)
	delete(s.pushed, d)
	select {
	case s.lost <- struct{}{}:
	default:
	}
}

// Put verifies a blob and stores it durably.
func (s *BlobStore) Put(d digest.Digest, r io.Reader) error {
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

// Space returns the number of bytes used and still available.
func (s *BlobStore) Space() (used, available int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used, s.available()
}

func (s *BlobStore) available() int64 {
	var st unix.Statfs_t
	if unix.Statfs(s.dir, &st) != nil && unix.Statfs(filepath.Dir(s.dir), &st) != nil {
		return 0
	}
	return max(0, min(s.limit-s.used, int64(st.Bavail)*st.Bsize-Reserve))
}

func (s *BlobStore) fullError(more int64) error {
	if s.used+more > s.limit {
		return fmt.Errorf("%w: the supply uses %d MiB and needs %d MiB more, but is limited to %d MiB: remove items with `controld supply remove`, or raise supplyLimit in controld.yaml", ErrFull, s.used>>20, more>>20+1, s.limit>>20)
	}
	return fmt.Errorf("%w: less than %d GiB would be free on the disk of %s: free up space there, or remove items with `controld supply remove`", ErrFull, Reserve>>30, s.dir)
}

// Fits returns an error that wraps ErrFull if the given number of additional bytes does not fit.
func (s *BlobStore) Fits(more int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if more > s.available() {
		return s.fullError(more)
	}
	return nil
}

func (s *BlobStore) reserve(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > s.available() {
		return s.fullError(n)
	}
	s.used += n
	return nil
}

// sweep cancels idle uploads and deletes blobs that are not in the current catalog, held or pending. previous holds the
// catalog's blobs at the last sweep.
func (s *BlobStore) sweep(previous, current map[digest.Digest]int64) {
	s.mu.Lock()
	var stale []*Upload
	for _, u := range s.uploads {
		if time.Since(u.lastActive) > pendingTTL {
			stale = append(stale, u)
		}
	}
	for d := range s.sizes {
		_, had := previous[d]
		_, has := current[d]
		switch at, pending := s.pending[d]; {
		case has && !had:
			delete(s.pending, d)
		case !has && s.held[d] == 0 && (!pending || time.Since(at) > pendingTTL):
			s.drop(d)
		}
	}
	s.mu.Unlock()
	for _, u := range stale {
		u.Cancel()
	}
}

// Blob is an open blob. A sequential read from start to end verifies the digest. If the blob is corrupt, the final read
// fails without returning data and the blob is deleted.
type Blob struct {
	file  *os.File
	store *BlobStore
	want  digest.Digest
	size  int64

	offset int64
	hash   digest.Digester
	hashed int64
}

// Open opens a blob. It returns fs.ErrNotExist if the blob is missing.
func (s *BlobStore) Open(d digest.Digest) (*Blob, error) {
	size, ok := s.Has(d)
	if !ok {
		return nil, fs.ErrNotExist
	}
	f, err := os.Open(s.path(d))
	if err != nil {
		return nil, err
	}
	return &Blob{file: f, store: s, want: d, size: size, hash: d.Algorithm().Digester()}, nil
}

// Size returns the total size of the blob in bytes.
func (b *Blob) Size() int64 { return b.size }

// Close implements io.Closer.
func (b *Blob) Close() error { return b.file.Close() }

// Seek implements io.Seeker.
func (b *Blob) Seek(offset int64, whence int) (_ int64, err error) {
	b.offset, err = b.file.Seek(offset, whence)
	return b.offset, err
}

func (b *Blob) Read(p []byte) (int, error) {
	n, err := b.file.Read(p)
	corrupt, readFailed := false, err != nil && !errors.Is(err, io.EOF)
	if b.offset == b.hashed && n > 0 {
		_, _ = b.hash.Hash().Write(p[:n]) // writing to a hash never fails
		b.hashed += int64(n)
		corrupt = b.hashed == b.size && b.hash.Digest() != b.want
	}
	b.offset += int64(n)
	if !corrupt && !readFailed {
		return n, err
	}
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	if readFailed { // keep the file: the error may be transient, and this may be the only copy
		b.store.forget(b.want)
		return 0, err
	}
	b.store.drop(b.want)
	return 0, fmt.Errorf("%s: %w", b.file.Name(), ErrDigestMismatch)
}

// commit renames a synced upload to the path of its digest.
func (s *BlobStore) commit(u *Upload, d digest.Digest) error {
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
	s.sizes[d], s.pending[d] = u.size, time.Now()
	return nil
}
