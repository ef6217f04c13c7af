//go:build linux

package atomicfile

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Create is like Write, but fails with fs.ErrExist if path exists at the end, even as a dangling symbolic link.
func Create(path string, r io.Reader, mode fs.FileMode) error {
	return fileOps{sync: osOps.sync, rename: renameUnlessExists}.write(path, r, mode)
}

func renameUnlessExists(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	if !errors.Is(err, unix.EINVAL) {
		return os.NewSyscallError("rename", err)
	}
	if err := os.Link(from, to); err != nil { // NFS lacks the flag.
		return err
	}
	return os.Remove(from)
}
