package snapshot

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/tripod-cluster/tripod/store"
)

// readAheadBytes is how much a decryptedFile decrypts at once.
const readAheadBytes = 4 * ageChunkBytes

// decryptedFile reports a chunk that fails its authentication as damage. It reads ahead, because age allocates a whole chunk
// for every call, and a database is read in pages of 4 KiB.
type decryptedFile struct {
	age io.ReaderAt

	mu     sync.Mutex
	buffer []byte // authenticated plaintext
	start  int64  // the offset of buffer in the file
}

func newDecryptedFile(age io.ReaderAt) *decryptedFile {
	return &decryptedFile{age: age, buffer: make([]byte, 0, readAheadBytes)}
}

func (f *decryptedFile) ReadAt(p []byte, offset int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n < len(p) {
		next := offset + int64(n)
		if err := f.load(next); err != nil {
			return n, err
		}
		n += copy(p[n:], f.buffer[next-f.start:])
	}
	return n, nil
}

func (f *decryptedFile) isBuffered(offset int64) bool {
	return f.start <= offset && offset < f.start+int64(len(f.buffer))
}

// load makes sure that the buffer has the byte at offset.
func (f *decryptedFile) load(offset int64) error {
	if f.isBuffered(offset) {
		return nil
	}
	f.start = offset - offset%ageChunkBytes
	n, err := f.age.ReadAt(f.buffer[:readAheadBytes], f.start)
	f.buffer = f.buffer[:n]
	if f.isBuffered(offset) { // An error in a later chunk recurs when that chunk is read.
		return nil
	}
	if _, isIOError := errors.AsType[*os.PathError](err); errors.Is(err, io.EOF) || isIOError {
		return err
	}
	return fmt.Errorf("the file was changed after byte %d: %w", offset, store.ErrDamagedSnapshot)
}
