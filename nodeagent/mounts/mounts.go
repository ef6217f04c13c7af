// Package mounts queries the host's mount table, creates bind mounts, and removes directories without deleting the
// content of mounts below them.
//
// It handles two pitfalls of bind mounts. First, the mount table has resolved paths and escapes a space as \040, so a
// configured path may not appear in it literally. Second, systemd makes mounts shared, so an unmount below a bind mount
// propagates to its source. Remove therefore works in a private mount namespace.
package mounts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Is reports whether path is a mount point. Symlinks in its parent directories are resolved, and a missing path is not
// a mount point. It does not access the mounted file system, because a network file system may hang.
func Is(path string) (bool, error) {
	real, err := resolveParentSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	infos, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(real))
	if err != nil {
		return false, fmt.Errorf("read the mount table: %w", err)
	}
	return len(infos) > 0, nil
}

// IsLocal is like Is, for a path that is known to be on a local file system. It accesses the path instead of reading
// the mount table, which grows with the number of pods.
func IsLocal(path string) (bool, error) {
	var st unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, 0, &st) != nil || st.Attributes_mask&unix.STATX_ATTR_MOUNT_ROOT == 0 {
		return Is(path)
	}
	return st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0, nil
}

// Below returns the mount points at and below path in mount table order, parents first. A path with stacked mounts
// appears once per mount.
func Below(path string) ([]string, error) {
	infos, err := Table(path)
	if err != nil {
		return nil, err
	}
	out := make([]string, len(infos))
	for i, m := range infos {
		out[i] = m.Mountpoint
	}
	return out, nil
}

// Table returns the mount table entries at and below path, in the kernel's order.
func Table(path string) ([]*mountinfo.Info, error) {
	real, err := resolveParentSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	infos, err := mountinfo.GetMounts(mountinfo.PrefixFilter(strings.TrimSuffix(real, "/")))
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	return infos, nil
}

// BindMountsOf returns the other mount points whose root is the directory path.
func BindMountsOf(path string) ([]string, error) {
	real, err := filepath.Abs(path)
	if err == nil {
		real, err = filepath.EvalSymlinks(real)
	}
	if err != nil {
		return nil, err
	}
	infos, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	containing, rel := (*mountinfo.Info)(nil), ""
	for _, m := range infos { // of stacked mounts, the last one is visible
		r, ok := strings.CutPrefix(real, strings.TrimSuffix(m.Mountpoint, "/"))
		if ok && (r == "" || r[0] == '/') && (containing == nil || len(m.Mountpoint) >= len(containing.Mountpoint)) {
			containing, rel = m, r
		}
	}
	var out []string
	for _, m := range infos {
		if containing != nil && m.Major == containing.Major && m.Minor == containing.Minor && filepath.Clean(m.Root) == filepath.Join(containing.Root, rel) && m.Mountpoint != real {
			out = append(out, m.Mountpoint)
		}
	}
	return out, nil
}

// resolveParentSymlinks makes path absolute and resolves symlinks in all but its last element.
func resolveParentSymlinks(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return "", err
	}
	return filepath.Join(dir, filepath.Base(path)), nil
}

// Remove recursively deletes path without crossing into other mounts. Mounts at or below path are detached and keep
// their content, and the unmounts do not propagate. It requires root. A missing path is not an error.
func Remove(path string) error {
	real, err := resolveParentSymlinks(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// Clone the parent's mount without submounts, so that RemoveAll cannot see their content.
	dir, name := filepath.Split(real)
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("remove %s: open %s without its submounts: %w", path, dir, err)
	}
	defer unix.Close(fd)
	clonePath := "/proc/self/fd/" + strconv.Itoa(fd) + "/"
	err = os.RemoveAll(clonePath + name)
	if errors.Is(err, unix.EBUSY) { // the tree contains a mount point, possibly mounted through another path
		clonePath = ""
		err = onDisposableThread(func() error {
			if err := enterEmptyNamespace(fd); err != nil {
				return fmt.Errorf("remove %s: enter a private mount namespace: %w", path, err)
			}
			return os.RemoveAll(name)
		})
	}
	if pe := (*fs.PathError)(nil); errors.As(err, &pe) {
		pe.Path = dir + strings.TrimPrefix(pe.Path, clonePath)
	}
	return err
}

// enterEmptyNamespace moves this thread into a mount namespace without mounts and changes its working directory to dir.
// The kernel allows removing a path that is not a mount point in the caller's namespace. It then detaches the mounts on
// that path in all other namespaces, without propagation.
func enterEmptyNamespace(dir int) error {
	namespace, err := openEmptyNamespace()
	if err != nil {
		return err
	}
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return err
	}
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNS); err != nil {
		return err
	}
	return unix.Fchdir(dir)
}

// emptyNamespace is kept for the life of the process, because creating it copies every mount of the host.
var emptyNamespace struct {
	sync.Mutex
	file *os.File
}

func openEmptyNamespace() (*os.File, error) {
	emptyNamespace.Lock()
	defer emptyNamespace.Unlock()
	if emptyNamespace.file != nil {
		return emptyNamespace.file, nil
	}
	err := onDisposableThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return err
		}
		file, err := os.Open("/proc/thread-self/ns/mnt")
		if err != nil {
			return err
		}
		if err := detachAllMounts(); err != nil {
			return errors.Join(err, file.Close())
		}
		emptyNamespace.file = file
		return nil
	})
	return emptyNamespace.file, err
}

// detachAllMounts empties the mount namespace that this thread has just created.
func detachAllMounts() error {
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		return err
	}
	infos, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err
	}
	err = unix.Unmount("/", unix.MNT_DETACH)
	if errors.Is(err, unix.EINVAL) { // an initramfs root cannot be unmounted, so unmount everything on it
		err = nil
		for _, m := range slices.Backward(infos) {
			// Detaching a mount also detaches its children, which are then no longer found.
			if e := unix.Unmount(m.Mountpoint, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); m.Mountpoint != "/" && !errors.Is(e, unix.EINVAL) && !errors.Is(e, unix.ENOENT) {
				err = errors.Join(err, e)
			}
		}
	}
	return err
}

// onDisposableThread runs f on an OS thread that exits afterwards, which discards the thread state that f changed. It
// avoids the main thread, which never exits and would keep its mount namespace, and every disk mounted in it, busy.
func onDisposableThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() {
			defer runtime.UnlockOSThread()
			done <- onDisposableThread(f) // the main thread is locked, so this call gets another thread
			return
		}
		done <- f()
	}()
	return <-done
}
