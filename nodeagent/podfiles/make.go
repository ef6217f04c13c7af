// Package podfiles creates files and directories for containers and applies a pod's fsGroup to volumes.
//
// Modes are set explicitly, because noded has a strict umask. A container can replace any path in a writable volume
// with a symlink, so volumes are traversed through file descriptors that cannot escape them.
package podfiles

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// MakeDir creates a directory and its missing parents with mode 0755. It overrides noded's umask, which is too strict
// for pods.
func MakeDir(path string) error {
	if fi, err := os.Stat(path); err == nil && fi.IsDir() {
		return nil
	}
	if parent := filepath.Dir(path); parent != path {
		if err := MakeDir(parent); err != nil {
			return err
		}
	}
	err := os.Mkdir(path, 0o755)
	if errors.Is(err, fs.ErrExist) {
		if fi, serr := os.Stat(path); serr == nil && fi.IsDir() {
			return nil // created concurrently
		}
	}
	if err != nil {
		return err
	}
	return os.Chmod(path, 0o755)
}

// MakeFile creates an empty file with mode 0644, unless the path exists.
func MakeFile(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(0o644), f.Close())
}
