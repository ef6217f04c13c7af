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

	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	// Reserve is the number of bytes left free on the blob store's disk, which may also hold the cluster's store.
	Reserve = 2 << 30
	// pendingTTL is how long an unreferenced blob or an idle upload is retained.
	pendingTTL = time.Hour
	// startupBlobRetention is how long unreferenced blobs found at startup are retained. The cluster may have been restored
	// from the wrong snapshot, and snapshots do not contain blobs.
	startupBlobRetention = 24 * time.Hour
)

// Errors returned by a BlobStore.
var (
	ErrFull           = errors.New("not enough space")
	ErrDigestMismatch = errors.New("content does not match its digest")
)

// BlobStore is a peer's content-addressed storage: a directory of complete blobs named by digest. It is safe for
// concurrent use.
type BlobStore struct {
	dir        string
	limitBytes int64
	diskSpace  func() (size, free int64) // both are zero if the disk cannot be read
	blobLost   chan struct{}             // signaled when a blob is removed or lost

	mu                     sync.Mutex
	sizes                  map[digest.Digest]int64
	usedBytes              int64                       // bytes in blobs and unfinished uploads
	awaitingReferenceSince map[digest.Digest]time.Time // start of the pendingTTL of blobs that an item is expected to reference
	inUseCounts            map[digest.Digest]int       // number of running Add calls that use each blob
	pushedViaRegistry      map[digest.Digest]bool      // uploaded through the registry
	uploads                map[string]*Upload
}

// OpenBlobStore opens the blob store in dir, which is created on first write. The store holds at most limit bytes. Even
// on error it returns a usable store with the blobs that could be read.
func OpenBlobStore(dir string, limit int64) (*BlobStore, error) {
	s := &BlobStore{dir: dir, limitBytes: limit, blobLost: make(chan struct{}, 1), sizes: map[digest.Digest]int64{}, awaitingReferenceSince: map[digest.Digest]time.Time{}, inUseCounts: map[digest.Digest]int{}, pushedViaRegistry: map[digest.Digest]bool{}, uploads: map[string]*Upload{}}
	s.diskSpace = s.statDisk
	var errs []error
	for _, algorithm := range []digest.Algorithm{digest.SHA256, digest.SHA512} {
		entries, err := os.ReadDir(s.blobDir(algorithm))
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		for _, e := range entries {
			d := digest.NewDigestFromEncoded(algorithm, e.Name())
			if fi, err := e.Info(); err == nil && fi.Mode().IsRegular() && oci.Valid(d) == nil {
				s.sizes[d], s.awaitingReferenceSince[d] = fi.Size(), time.Now().Add(startupBlobRetention-pendingTTL)
				s.usedBytes += fi.Size()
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
		s.deleteBlob(d)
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
		s.awaitingReferenceSince[d] = time.Now()
	}
	return size, ok
}

// MarkPushed records that a registry client has uploaded a blob. The mark lasts until the blob is dropped or the process ends.
func (s *BlobStore) MarkPushed(d digest.Digest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.sizes[d]; ok {
		s.pushedViaRegistry[d] = true
	}
}

// IsPushed reports whether MarkPushed was called for a blob.
func (s *BlobStore) IsPushed(d digest.Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pushedViaRegistry[d]
}

// protectFromDeletion protects blobs from deletion until release is called.
func (s *BlobStore) protectFromDeletion(blobs map[digest.Digest]int64) (release func()) {
	count := func(n int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for d := range blobs {
			if s.inUseCounts[d] += n; s.inUseCounts[d] == 0 {
				delete(s.inUseCounts, d)
			}
		}
	}
	count(1)
	return func() { count(-1) }
}

func (s *BlobStore) deleteBlob(d digest.Digest) {
	_ = os.Remove(s.path(d)) // a leftover file is found at the next startup
	s.markMissing(d)
}

// markMissing marks a blob as missing so that it is fetched again. Its file stays until then.
func (s *BlobStore) markMissing(d digest.Digest) {
	s.usedBytes -= s.sizes[d]
	delete(s.sizes, d)
	delete(s.awaitingReferenceSince, d)
	delete(s.pushedViaRegistry, d)
	select {
	case s.blobLost <- struct{}{}:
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
	return s.usedBytes, s.availableBytes()
}

func (s *BlobStore) statDisk() (size, free int64) {
	var st unix.Statfs_t
	if unix.Statfs(s.dir, &st) != nil && unix.Statfs(filepath.Dir(s.dir), &st) != nil {
		return 0, 0
	}
	return int64(st.Blocks) * st.Bsize, int64(st.Bavail) * st.Bsize
}

func (s *BlobStore) availableBytes() int64 {
	_, free := s.diskSpace()
	return max(0, min(s.limitBytes-s.usedBytes, free-Reserve))
}

func (s *BlobStore) storeFullError(more int64) error {
	if s.usedBytes+more > s.limitBytes {
		return fmt.Errorf("%w: the supply uses %d MiB and needs %d MiB more, but is limited to %d MiB: remove items with `controld supply remove`, or raise supplyLimit in controld.yaml", ErrFull, s.usedBytes>>20, more>>20+1, s.limitBytes>>20)
	}
	return fmt.Errorf("%w: less than %d GiB would be free on the disk of %s: free up space there, or remove items with `controld supply remove`", ErrFull, Reserve>>30, s.dir)
}

// Fits returns an error that wraps ErrFull if the given number of additional bytes does not fit.
func (s *BlobStore) Fits(more int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if more > s.availableBytes() {
		return s.storeFullError(more)
	}
	return nil
}

func (s *BlobStore) reserveBytes(n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > s.availableBytes() {
		return s.storeFullError(n)
	}
	s.usedBytes += n
	return nil
}

// deleteUnreferenced cancels idle uploads and deletes blobs that are not in the current catalog, in use or awaiting a reference. previous holds the
// catalog's blobs at the last sweep.
func (s *BlobStore) deleteUnreferenced(previous, current map[digest.Digest]int64) {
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
		switch at, pending := s.awaitingReferenceSince[d]; {
		case has && !had:
			delete(s.awaitingReferenceSince, d)
		case !has && s.inUseCounts[d] == 0 && (!pending || time.Since(at) > pendingTTL):
			s.deleteBlob(d)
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
	file           *os.File
	store          *BlobStore
	expectedDigest digest.Digest
	size           int64

	offset      int64
	hash        digest.Digester
	hashedBytes int64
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
	return &Blob{file: f, store: s, expectedDigest: d, size: size, hash: d.Algorithm().Digester()}, nil
}

// Size returns the total size of the blob in bytes.
func (b *Blob) Size() int64 { return b.size }

// Close implements io.Closer.
func (b *Blob) Close() error { return b.file.Close() }

// ReadAt implements io.ReaderAt. It does not verify the digest.
func (b *Blob) ReadAt(p []byte, offset int64) (int, error) { return b.file.ReadAt(p, offset) }

// Seek implements io.Seeker.
func (b *Blob) Seek(offset int64, whence int) (_ int64, err error) {
	b.offset, err = b.file.Seek(offset, whence)
	return b.offset, err
}

func (b *Blob) Read(p []byte) (int, error) {
	n, err := b.file.Read(p)
	corrupt, readFailed := false, err != nil && !errors.Is(err, io.EOF)
	if b.offset == b.hashedBytes && n > 0 {
		_, _ = b.hash.Hash().Write(p[:n]) // writing to a hash never fails
		b.hashedBytes += int64(n)
		corrupt = b.hashedBytes == b.size && b.hash.Digest() != b.expectedDigest
	}
	b.offset += int64(n)
	if !corrupt && !readFailed {
		return n, err
	}
	b.store.mu.Lock()
	defer b.store.mu.Unlock()
	if readFailed { // keep the file: the error may be transient, and this may be the only copy
		b.store.markMissing(b.expectedDigest)
		return 0, err
	}
	b.store.deleteBlob(b.expectedDigest)
	return 0, fmt.Errorf("%s: %w", b.file.Name(), ErrDigestMismatch)
}

// commitUpload renames a synced upload to the path of its digest.
func (s *BlobStore) commitUpload(u *Upload, d digest.Digest) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := os.MkdirAll(s.blobDir(d.Algorithm()), 0o700); err != nil {
		return err
	}
	if err := atomicfile.Rename(u.path, s.path(d)); err != nil {
		return err
	}
	delete(s.uploads, u.ID)
	s.usedBytes -= s.sizes[d]
	s.sizes[d], s.awaitingReferenceSince[d] = u.size, time.Now()
	return nil
}
