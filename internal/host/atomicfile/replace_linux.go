package atomicfile

import (
	"io"
	"os"
	"path/filepath"
	"syscall"
)

// Replace is like Write for an existing file. It follows symbolic links and keeps the file's owner, group and mode.
func Replace(path string, r io.Reader) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	i, err := os.Stat(path)
	if err != nil {
		return err
	}
	return osOps.writeWithPermissions(path, r, func(f *os.File) error {
		if err := f.Chmod(i.Mode().Perm()); err != nil {
			return err
		}
		own, err := f.Stat()
		if err != nil {
			return err
		}
		oldStat, newStat := i.Sys().(*syscall.Stat_t), own.Sys().(*syscall.Stat_t)
		if oldStat.Uid == newStat.Uid && oldStat.Gid == newStat.Gid {
			return nil
		}
		return f.Chown(int(oldStat.Uid), int(oldStat.Gid))
	})
}
