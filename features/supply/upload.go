package supply

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/host/pacedwriter"
)

// maxUploads limits the number of unfinished uploads that clients can leave behind.
const maxUploads = 1000

// Upload is a chunked blob upload. One caller owns it at a time, from Begin or Resume until Pause, Finish or Cancel.
type Upload struct {
	ID string

	store *BlobStore
	path  string
	hash  digest.Digester

	// The following fields are guarded by store.mu.
	size       int64
	lastActive time.Time
	paused     bool
}

// Begin starts a new upload.
func (s *BlobStore) Begin() (*Upload, error) {
	if err := os.MkdirAll(s.uploadDir(), 0o700); err != nil {
		return nil, fmt.Errorf("create the supply's upload directory: %w", err)
	}
	u := &Upload{ID: rand.Text(), store: s, hash: digest.SHA256.Digester(), lastActive: time.Now()}
	u.path = filepath.Join(s.uploadDir(), u.ID)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.uploads) >= maxUploads {
		return nil, fmt.Errorf("%w: %d uploads are unfinished; they expire after an hour", ErrFull, maxUploads)
	}
	if err := os.WriteFile(u.path, nil, 0o600); err != nil {
		return nil, err
	}
	s.uploads[u.ID] = u
	return u, nil
}

// Resume returns the paused upload with the given ID, or nil if there is none.
func (s *BlobStore) Resume(id string) *Upload {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := s.uploads[id]
	if u == nil || !u.paused {
		return nil
	}
	u.paused, u.lastActive = false, time.Now()
	return u
}

// Pause releases the upload so that a later request can resume it.
func (u *Upload) Pause() {
	u.store.mu.Lock()
	defer u.store.mu.Unlock()
	u.paused = true
}

// Size returns the number of bytes received so far.
func (u *Upload) Size() int64 {
	u.store.mu.Lock()
	defer u.store.mu.Unlock()
	return u.size
}

// Append appends the content of r. If reading fails, the bytes read before the error are kept.
func (u *Upload) Append(r io.Reader) error {
	f, err := os.OpenFile(u.path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	w := pacedwriter.Writer(uploadWriter{u, f}, f.Sync)
	for chunk := make([]byte, 256<<10); err == nil; {
		var n int
		if n, err = r.Read(chunk); n > 0 {
			if _, writeErr := w.Write(chunk[:n]); writeErr != nil {
				err = writeErr
			}
		}
	}
	if errors.Is(err, io.EOF) {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// uploadWriter is an io.Writer that appends to an upload's open file.
type uploadWriter struct {
	*Upload
	f *os.File
}

func (a uploadWriter) Write(chunk []byte) (int, error) {
	if err := a.write(a.f, chunk); err != nil {
		return 0, err
	}
	return len(chunk), nil
}

func (u *Upload) write(f *os.File, chunk []byte) error {
	s, n := u.store, int64(len(chunk))
	if err := s.reserveBytes(n); err != nil {
		return err
	}
	_, err := f.WriteAt(chunk, u.Size())
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil && s.uploads[u.ID] == nil {
		err = errors.New("the upload expired after an hour of inactivity")
	}
	if err != nil {
		s.usedBytes -= n
		return errors.Join(err, f.Truncate(u.size))
	}
	u.size, u.lastActive = u.size+n, time.Now()
	_, err = u.hash.Hash().Write(chunk)
	return err
}

// Finish verifies the upload against d and stores it as a blob.
func (u *Upload) Finish(d digest.Digest) error {
	if err := oci.Valid(d); err != nil {
		return fmt.Errorf("%w: %w", ErrDigestMismatch, err)
	}
	got, err := u.digest(d.Algorithm())
	if err != nil {
		return err
	}
	if got != d {
		return fmt.Errorf("%s: %w", d, ErrDigestMismatch)
	}
	return u.store.commitUpload(u, d)
}

// digest returns the digest of the upload. A client names the algorithm only at the end, so any but SHA-256 takes a second
// pass over the file.
func (u *Upload) digest(a digest.Algorithm) (digest.Digest, error) {
	if a == digest.SHA256 {
		return u.hash.Digest(), nil
	}
	f, err := os.Open(u.path)
	if err != nil {
		return "", err
	}
	d, err := a.FromReader(f)
	return d, errors.Join(err, f.Close())
}

// Cancel discards the upload. It does nothing after a successful Finish.
func (u *Upload) Cancel() {
	s := u.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.uploads[u.ID] != nil {
		_ = os.Remove(u.path) // a leftover file is removed at the next startup
		s.usedBytes -= u.size
		delete(s.uploads, u.ID)
	}
}
