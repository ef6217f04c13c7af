package userns

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mount calls mount, which must mount on dir a file system built from the files under source, with source ID-mapped to
// the pod's range. It is needed for overlays, where only the layers can be mapped. The runtime maps other mounts
// itself.
func (r Range) Mount(source, dir string, mount func() error) error {
	if r == (Range{}) {
		return mount()
	}
	ns, err := r.newNamespace()
	if err != nil {
		return fmt.Errorf("make a user namespace: %w", err)
	}
	defer ns.Close()
	// Mount the mapped source over the real one in a private mount namespace, so that no other process sees it and a
	// crash cannot leak it.
	var mountFD int
	if err := inPrivateMountNamespace(func() error {
		mapped, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return err
		}
		defer unix.Close(mapped)
		if err := unix.MountSetattr(mapped, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(ns.Fd())}); err != nil {
			return fmt.Errorf("map the IDs of %s: %w", source, err)
		}
		if err := unix.MoveMount(mapped, "", unix.AT_FDCWD, source, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
			return err
		}
		if err := mount(); err != nil {
			return err
		}
		mountFD, err = unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		return err
	}); err != nil {
		return err
	}
	defer unix.Close(mountFD)
	return unix.MoveMount(mountFD, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}

// newNamespace opens a new user namespace with this range. Creating one needs a child process, so it runs cat, which
// exits when its input is closed.
func (r Range) newNamespace() (*os.File, error) {
	ids := []syscall.SysProcIDMap{{HostID: int(r.First), Size: int(r.Count)}}
	cat := exec.Command("cat")
	cat.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	in, err := cat.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cat.Start(); err != nil {
		return nil, err
	}
	defer func() { _, _ = in.Close(), cat.Wait() }() // the exit status is irrelevant
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", cat.Process.Pid))
}

// inPrivateMountNamespace calls f in a temporary copy of the mount namespace.
func inPrivateMountNamespace(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread exits with this goroutine

		if unix.Gettid() == unix.Getpid() { // avoid the main thread, which never exits and whose mounts /proc/self shows
			defer runtime.UnlockOSThread()
			done <- inPrivateMountNamespace(f)
			return
		}
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}
