package destination

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	// partialDir holds the uploads that are not yet complete.
	partialDir = "partial"
	// partialPrefix marks them in a Flat store. The object's name and a random extension follow it.
	partialPrefix = ".unfinished-"
)

var errNoDirectory = errors.New("the directory does not exist on the server: create it, or correct snapshotSSH.directory")

var errNoRoot = errors.New("the directory " + sitebackup.RootDir + " is missing: mount the disk, or run `controld backup init`")

// IsMissingRoot reports whether a call failed because sitebackup.RootDir does not exist.
func IsMissingRoot(err error) bool { return errors.Is(err, errNoRoot) }

// fileSystem is the local file system or an SFTP connection.
type fileSystem interface {
	open(name string) (file, error)
	stat(name string) (fs.FileInfo, error)
	readDir(name string) ([]fs.FileInfo, error)
	// create writes and syncs a new file.
	create(name string, r io.Reader) error
	mkdir(name string) error
	rename(from, to string) error
	remove(name string) error
	removeEmptyDir(name string) error
	syncDir(name string) error
	// explain adds the cause to the error of a write below dir, such as sitebackup.ErrFull.
	explain(err error, dir string) error
}

type file interface {
	io.ReaderAt
	io.Closer
	Stat() (fs.FileInfo, error)
}

// connector provides a fileSystem for one operation.
type connector interface {
	connect(context.Context) (files fileSystem, release func(), err error)
	io.Closer
}

// fileBackend stores each object as a file below root.
type fileBackend struct {
	connector
	root string
	// flat selects the behaviour of a Flat store.
	flat bool
	// noParentAdvice explains a missing marker if the configured directory is missing too.
	noParentAdvice string
	// dirs keeps a deletion from removing the empty directory into which an upload is about to be renamed.
	dirs sync.RWMutex
}

func (b *fileBackend) path(name string) string { return path.Join(b.root, name) }

func (b *fileBackend) with(ctx context.Context, name string, f func(fileSystem) error) error {
	files, release, err := b.connect(ctx)
	if err != nil {
		return err
	}
	defer release()
	return b.checkRoot(files, name, f(files))
}

// checkRoot replaces the error for a missing file if the whole destination is missing.
func (b *fileBackend) checkRoot(files fileSystem, name string, err error) error {
	if name == sitebackup.MarkerObject || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := files.stat(b.root); errors.Is(err, fs.ErrNotExist) {
		if b.flat {
			return errNoDirectory
		}
		return errNoRoot
	} else if err != nil {
		return err
	}
	return err
}

func (b *fileBackend) put(ctx context.Context, name string, r *upload, _ int64) error {
	return b.with(ctx, name, func(files fileSystem) error {
		temp, configuredDir := path.Join(partialDir, rand.Text()), path.Dir(b.root)
		if b.flat {
			temp, configuredDir = partialPrefix+name+"."+rand.Text()[:8], b.root
		}
		err := b.write(files, name, temp, r)
		if err != nil {
			err = files.explain(err, configuredDir)
			_ = files.remove(b.path(temp)) // Otherwise removePartial or removeAbandoned deletes it.
		}
		return err
	})
}

func (b *fileBackend) write(files fileSystem, name, temp string, r io.Reader) error {
	if name == sitebackup.MarkerObject {
		if err := b.ensureDir(files, "."); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the directory %s does not exist: mount the disk, or create the directory", path.Dir(b.root))
		} else if err != nil {
			return err
		}
	}
	if !b.flat {
		if err := b.ensureDir(files, partialDir); err != nil {
			return err
		}
	}
	if err := files.create(b.path(temp), r); err != nil {
		return err
	}
	b.dirs.RLock()
	defer b.dirs.RUnlock()
	dir := path.Dir(name)
	if dir != "." {
		if err := b.ensureDir(files, dir); err != nil {
			return err
		}
	}
	if err := files.rename(b.path(temp), b.path(name)); err != nil {
		return err
	}
	return files.syncDir(b.path(dir))
}

// ensureDir creates a directory durably, with its parents below the root.
func (b *fileBackend) ensureDir(files fileSystem, dir string) error {
	full := b.path(dir)
	if _, err := files.stat(full); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent := path.Dir(dir); parent != "." {
		if err := b.ensureDir(files, parent); err != nil {
			return err
		}
	}
	if err := files.mkdir(full); err != nil {
		if _, missing := files.stat(full); missing != nil { // Another upload may have created it.
			return err
		}
	}
	return files.syncDir(path.Dir(full))
}

func (b *fileBackend) get(ctx context.Context, name string, offset, length int64) (io.ReadCloser, error) {
	files, release, err := b.connect(ctx)
	if err != nil {
		return nil, err
	}
	f, err := files.open(b.path(name))
	if err != nil {
		defer release()
		if name == sitebackup.MarkerObject && errors.Is(err, fs.ErrNotExist) {
			if _, err := files.stat(path.Dir(b.root)); errors.Is(err, fs.ErrNotExist) {
				return nil, sitebackup.NoMarkerError{Advice: b.noParentAdvice}
			}
		}
		return nil, b.checkRoot(files, name, err)
	}
	r := &fileReader{close: sync.OnceValue(func() error {
		defer release()
		return f.Close()
	})}
	info, err := f.Stat()
	if err != nil {
		r.Close()
		return nil, err
	}
	if r.remaining = max(info.Size()-offset, 0); length > 0 {
		r.remaining = min(r.remaining, length)
	}
	// The SFTP client splits a large read into concurrent requests.
	r.source = bufio.NewReaderSize(io.NewSectionReader(f, offset, r.remaining), int(min(r.remaining, 1<<20)))
	return r, nil
}

// fileReader counts the bytes, because the SFTP client can report a lost connection as io.EOF.
type fileReader struct {
	source    io.Reader
	remaining int64
	close     func() error
}

func (r *fileReader) Read(p []byte) (int, error) {
	n, err := r.source.Read(p)
	if r.remaining -= int64(n); r.remaining > 0 && errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (r *fileReader) Close() error { return r.close() }

func (b *fileBackend) stat(ctx context.Context, name string) (size int64, err error) {
	err = b.with(ctx, name, func(files fileSystem) error {
		info, err := files.stat(b.path(name))
		if err == nil {
			size = info.Size()
		}
		return err
	})
	return size, err
}

func (b *fileBackend) list(ctx context.Context, dir string, visit func(sitebackup.Object) error) error {
	return b.with(ctx, dir, func(files fileSystem) error { return b.walk(files, dir, visit) })
}

func (b *fileBackend) walk(files fileSystem, dir string, visit func(sitebackup.Object) error) error {
	entries, err := files.readDir(b.path(dir))
	if err != nil {
		return ignoreMissing(b.checkRoot(files, dir, err))
	}
	for _, entry := range entries {
		switch name := path.Join(dir, entry.Name()); {
		case b.flat && (entry.IsDir() || strings.HasPrefix(name, partialPrefix)):
		case entry.Mode().IsRegular():
			err = visit(sitebackup.Object{Name: name, Bytes: entry.Size(), Modified: entry.ModTime()})
		// If root runs restic on a repository, it leaves a directory "locks" that other users cannot read.
		case entry.IsDir() && name != partialDir && entry.Name() != "locks":
			err = b.walk(files, name, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (b *fileBackend) delete(ctx context.Context, name string) error {
	return b.with(ctx, name, func(files fileSystem) error {
		if err := files.remove(b.path(name)); err != nil {
			return err
		}
		// A manifest must not reappear after a power failure, when its data is gone.
		dir := path.Dir(name)
		if err := files.syncDir(b.path(dir)); err != nil {
			return err
		}
		b.dirs.Lock()
		defer b.dirs.Unlock()
		for dir != "." && files.removeEmptyDir(b.path(dir)) == nil {
			dir = path.Dir(dir)
		}
		return nil
	})
}

func (b *fileBackend) removePartial(ctx context.Context) error {
	return b.with(ctx, partialDir, func(files fileSystem) error {
		return b.walk(files, partialDir, func(o sitebackup.Object) error { return ignoreMissing(files.remove(b.path(o.Name))) })
	})
}

func (b *fileBackend) removeAbandoned(ctx context.Context, abandoned AbandonedFunc) error {
	return b.with(ctx, ".", func(files fileSystem) error {
		entries, err := files.readDir(b.root)
		if err != nil {
			return err
		}
		for _, entry := range entries {
			name, isPartial := strings.CutPrefix(entry.Name(), partialPrefix)
			if !isPartial || !entry.Mode().IsRegular() {
				continue
			}
			// A stored file may lack the random extension.
			if !abandoned(strings.TrimSuffix(name, path.Ext(name)), entry.ModTime()) && !abandoned(name, entry.ModTime()) {
				continue
			}
			if err := ignoreMissing(files.remove(b.path(entry.Name()))); err != nil {
				return fmt.Errorf("%s: %w", entry.Name(), err)
			}
		}
		return nil
	})
}
