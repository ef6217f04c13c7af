// Package atomicfile writes files atomically and durably. It writes a temporary file, syncs it, renames it, and syncs
// the directory, without which a power failure could undo the rename.
package atomicfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// fileOps holds the system calls that tests replace.
type fileOps struct {
	sync   func(*os.File) error
	rename func(from, to string) error
}

var osOps = fileOps{sync: (*os.File).Sync, rename: os.Rename}

// Write creates or replaces path with the content of r. The directory must exist. On success the file is durable. On
// failure path is unchanged, unless only the directory sync failed.
func Write(path string, r io.Reader, mode fs.FileMode) error { return osOps.write(path, r, mode) }

// File is one file for WriteTogether.
type File struct {
	Path string
	Data []byte
	Mode fs.FileMode
}

// WriteTogether writes related files in one directory, such as a certificate and its key. It syncs all of them before
// it renames any, so readers see a mix of old and new files only very briefly. After a power failure, only the first
// files may be new.
func WriteTogether(files ...File) error { return osOps.writeTogether(files) }

// Rename renames an already synced file within its file system, and makes the new name durable.
func Rename(from, to string) error { return osOps.renameAndSync(from, to) }

func (d fileOps) write(path string, r io.Reader, mode fs.FileMode) error {
	return d.writeWithPermissions(path, r, func(f *os.File) error { return f.Chmod(mode) })
}

func (d fileOps) writeTogether(files []File) error {
	staged := make([]string, len(files))
	defer func() {
		for _, tmp := range staged {
			os.Remove(tmp) // This does nothing after a successful rename.
		}
	}()
	for i, f := range files {
		var err error
		if staged[i], err = d.writeTempFile(f.Path, bytes.NewReader(f.Data), func(o *os.File) error { return o.Chmod(f.Mode) }); err != nil {
			return fmt.Errorf("write %s: %w", f.Path, err)
		}
	}
	last := len(files) - 1
	for i, f := range files[:last] {
		if err := d.rename(staged[i], f.Path); err != nil {
			return fmt.Errorf("write %s: %w", f.Path, err)
		}
	}
	if err := d.renameAndSync(staged[last], files[last].Path); err != nil {
		return fmt.Errorf("write %s: %w", files[last].Path, err)
	}
	return nil
}

func (d fileOps) writeWithPermissions(path string, r io.Reader, setPermissions func(*os.File) error) error {
	tmp, err := d.writeTempFile(path, r, setPermissions)
	if err == nil {
		err = d.renameAndSync(tmp, path)
	}
	if err != nil {
		os.Remove(tmp) // This does nothing after a successful rename.
		return fmt.Errorf("write %s: %w", path, withoutTempName(err, tmp))
	}
	return nil
}

// withoutTempName removes the random temporary name from err. Otherwise a persistent error would look new each time.
func withoutTempName(err error, tmp string) error {
	var f *fs.PathError
	var l *os.LinkError
	switch {
	case errors.As(err, &f) && (f.Path == tmp || tmp == ""):
		return fmt.Errorf("%s: %w", f.Op, f.Err)
	case errors.As(err, &l) && l.Old == tmp:
		return fmt.Errorf("%s: %w", l.Op, l.Err)
	}
	return err
}

// writeTempFile writes and syncs a temporary file next to path. It returns the file's name even if writing fails.
func (d fileOps) writeTempFile(path string, r io.Reader, setPermissions func(*os.File) error) (string, error) {
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, r)
	if err == nil {
		err = setPermissions(f)
	}
	if err == nil {
		err = d.sync(f)
	}
	return f.Name(), errors.Join(err, f.Close())
}

func (d fileOps) renameAndSync(from, to string) error {
	if err := d.rename(from, to); err != nil {
		return err
	}
	if runtime.GOOS == "windows" { // The kubectl plugin runs there, and cannot sync a directory that is open for reading.
		return nil
	}
	dir, err := os.Open(filepath.Dir(to))
	if err != nil {
		return fmt.Errorf("flush the directory: %w", err)
	}
	if err := errors.Join(d.sync(dir), dir.Close()); err != nil {
		return fmt.Errorf("flush the directory: %w", err)
	}
	return nil
}
