package userns

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// Mount calls mount, which mounts on dir something that is made of the files below source, so that they have the pod's
// IDs there. It is for overlays, of which only the layers can be mapped: the runtime maps other mounts itself.
func (r Range) Mount(source, dir string, mount func() error) error {
	if r == (Range{}) {
		return mount()
	}
	ns, err := r.namespace()
	if err != nil {
		return fmt.Errorf("make a user namespace: %w", err)
	}
	defer ns.Close()
	// The mapped source covers the real one where nobody else sees it, and no crash leaves it.
	var made int
	if err := apart(func() error {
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
		made, err = unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		return err
	}); err != nil {
		return err
	}
	defer unix.Close(made)
	return unix.MoveMount(made, "", unix.AT_FDCWD, dir, unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_SYMLINKS)
}

// namespace opens a new user namespace with these IDs. Only a process can make one: cat lives until its input is closed.
func (r Range) namespace() (*os.File, error) {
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
	defer func() { _, _ = in.Close(), cat.Wait() }() // it has nothing to tell
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", cat.Process.Pid))
}

// apart calls f in a copy of the mounts, which ends with it.
func apart(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // the thread ends with this goroutine

		if unix.Gettid() == unix.Getpid() { // but for the first one, whose mounts /proc/self shows
			defer runtime.UnlockOSThread()
			done <- apart(f)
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
