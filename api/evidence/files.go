package evidence

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// File is the mode and owner of a file or directory. For a symbolic link, they are those of its target.
type File struct {
	Path string      `json:"path"`
	Mode fs.FileMode `json:"mode"`
	UID  uint32      `json:"uid"`
	GID  uint32      `json:"gid"`
	// Error is set if the file could not be inspected.
	Error string `json:"error,omitempty"`
}

// Stat inspects files that must exist. A missing file is reported with an Error.
func Stat(paths ...string) []File {
	var files []File
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			files = append(files, File{Path: path, Error: err.Error()})
			continue
		}
		owner := info.Sys().(*syscall.Stat_t)
		files = append(files, File{Path: path, Mode: info.Mode(), UID: owner.Uid, GID: owner.Gid})
	}
	return files
}

// StatExisting is like Stat, but omits the files that do not exist.
func StatExisting(paths ...string) []File {
	return slices.DeleteFunc(Stat(paths...), func(f File) bool {
		_, err := os.Stat(f.Path)
		return errors.Is(err, fs.ErrNotExist)
	})
}

// StatTree inspects dir and everything below it. It returns nothing if dir does not exist.
func StatTree(dir string) []File {
	var files []File
	// The trailing slash makes the walk follow dir if it is a symbolic link. The callback returns no error.
	_ = filepath.WalkDir(dir+"/", func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			files = append(files, StatExisting(filepath.Clean(path))...)
		} else if !errors.Is(err, fs.ErrNotExist) {
			files = append(files, File{Path: path, Error: err.Error()})
		}
		return nil
	})
	return files
}

// WithoutDirectories returns the entries that are not directories.
func WithoutDirectories(files []File) []File {
	return slices.DeleteFunc(slices.Clone(files), func(f File) bool { return f.Mode.IsDir() })
}
