package destination

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/pacedwriter"
)

const (
	// maxLocalCalls limits the threads that a hung mount can occupy.
	maxLocalCalls = 256
	// abandonDelay lets a working disk finish a cancelled operation, and remove its partial upload.
	abandonDelay = time.Second
	// writeBytes is the size of a write to a file. An upload arrives in TLS records, which are too small to write singly.
	writeBytes = 512 << 10
)

// localFS is the host's file system, for one operation.
type localFS struct {
	ctx context.Context
	// calls counts the directory's calls that have not returned, including the abandoned ones.
	calls   *atomic.Int32
	changes *runningChanges
}

func newLocalFS() localFS { return localFS{calls: new(atomic.Int32), changes: new(runningChanges)} }

// connect waits for the changes of cancelled operations. Otherwise one could take effect after a later operation, and
// replace a newer file or delete one that a new set needs.
func (l localFS) connect(ctx context.Context) (fileSystem, func(), error) {
	if err := l.changes.awaitCancelled(ctx); err != nil {
		return nil, nil, err
	}
	l.ctx = ctx
	return l, func() {}, nil
}

// runningChanges has the renames and removals that have not returned.
type runningChanges struct {
	mu sync.Mutex
	// operations has the context of each change, by a channel that is closed when it returns.
	operations map[chan struct{}]context.Context
}

// run does not start a change of a cancelled operation.
func (r *runningChanges) run(ctx context.Context, change func() error) error {
	done := make(chan struct{})
	r.mu.Lock()
	if r.operations == nil {
		r.operations = map[chan struct{}]context.Context{}
	}
	r.operations[done] = ctx
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.operations, done)
		close(done)
	}()
	if err := ctx.Err(); err != nil {
		return err
	}
	return change()
}

func (r *runningChanges) awaitCancelled(ctx context.Context) error {
	r.mu.Lock()
	operations := maps.Clone(r.operations)
	r.mu.Unlock()
	for done, operation := range operations {
		if operation.Err() == nil {
			continue
		}
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// interruptible stops waiting for f soon after the operation is cancelled, because nothing interrupts a system call on a
// hung mount. f may therefore outlast the call, and must share no memory with the caller.
func interruptible[T any](l localFS, f func() (T, error)) (none T, _ error) {
	if l.calls.Add(1) > maxLocalCalls {
		l.calls.Add(-1)
		return none, errors.New("too many calls are waiting for the directory: check its disk or file server")
	}
	var result T
	done := make(chan error, 1)
	go func() {
		var err error
		result, err = f()
		l.calls.Add(-1)
		done <- err
	}()
	select {
	case err := <-done:
		return result, err
	case <-l.ctx.Done():
	}
	select {
	case err := <-done:
		return result, err
	case <-time.After(abandonDelay):
		return none, l.ctx.Err()
	}
}

// run is interruptible for a function without a result.
func (l localFS) run(f func() error) error {
	_, err := interruptible(l, func() (struct{}, error) { return struct{}{}, f() })
	return err
}

// change is run for a call that makes an object appear or disappear.
func (l localFS) change(f func() error) error {
	return l.run(func() error { return l.changes.run(l.ctx, f) })
}

func (localFS) Close() error { return nil }

func (l localFS) open(name string) (file, error) {
	f, err := interruptible(l, func() (*os.File, error) { return os.Open(name) })
	return localFile{l, f}, err
}

func (l localFS) stat(name string) (fs.FileInfo, error) {
	return interruptible(l, func() (fs.FileInfo, error) { return os.Stat(name) })
}

func (l localFS) mkdir(name string) error {
	return l.run(func() error { return os.Mkdir(name, 0o700) })
}

func (l localFS) rename(from, to string) error {
	return l.change(func() error { return os.Rename(from, to) })
}

func (l localFS) remove(name string) error {
	remove := func() error { return os.Remove(name) }
	if path.Base(path.Dir(name)) == partialDir { // No other operation uses that name, and a cancelled upload must free its space.
		return l.run(remove)
	}
	return l.change(remove)
}

func (l localFS) removeEmptyDir(name string) error {
	return l.run(func() error { return syscall.Rmdir(name) })
}

func (l localFS) readDir(name string) ([]fs.FileInfo, error) {
	return interruptible(l, func() ([]fs.FileInfo, error) {
		dir, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer dir.Close()
		return dir.Readdir(0)
	})
}

// create may still read r after it has returned, which upload.detach makes harmless.
func (l localFS) create(name string, r io.Reader) error {
	return l.run(func() error {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(writeAndSync(f, r), f.Close())
	})
}

func writeAndSync(f *os.File, r io.Reader) error {
	buffer := bufio.NewWriterSize(pacedwriter.Writer(f, f.Sync), writeBytes)
	if _, err := buffer.ReadFrom(r); err != nil {
		return err
	}
	if err := buffer.Flush(); err != nil {
		return err
	}
	return f.Sync()
}

func (l localFS) syncDir(name string) error {
	return l.run(func() error {
		dir, err := os.Open(name)
		if err != nil {
			return err
		}
		defer dir.Close()
		// Some network and FUSE file systems cannot sync a directory.
		if err := dir.Sync(); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, errors.ErrUnsupported) {
			return err
		}
		return nil
	})
}

func (localFS) explain(err error, dir string) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return fmt.Errorf("%w: %w", sitebackup.ErrFull, err)
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("%w: mount the disk read-write below /mnt, /media or /var/backups, or add ReadWritePaths=%s to controld.service", err, dir)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w: mount the backup disk if it is not mounted; after that, the user controld must own %s and the backups in it", err, dir)
	}
	return err
}

// localFile is an open file of a localFS.
type localFile struct {
	files localFS
	file  *os.File
}

func (f localFile) Stat() (fs.FileInfo, error) { return interruptible(f.files, f.file.Stat) }
func (f localFile) Close() error               { return f.files.run(f.file.Close) }

func (f localFile) ReadAt(p []byte, offset int64) (int, error) {
	buffer := make([]byte, len(p))
	n, err := interruptible(f.files, func() (int, error) { return f.file.ReadAt(buffer, offset) })
	return copy(p, buffer[:n]), err
}
