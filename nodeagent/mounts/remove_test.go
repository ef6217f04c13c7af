package mounts_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// A state directory is often a bind mount from a larger disk, so each mount inside it appears under two paths.
func TestRemove_WorksInsideBindMount(t *testing.T) {
	disk, state, host := t.TempDir(), t.TempDir(), t.TempDir()
	must(t, os.WriteFile(host+"/f", nil, 0o600))
	bindMount(t, disk, state)
	must(t, os.MkdirAll(state+"/pod/v", 0o755))
	bindMount(t, host, state+"/pod/v")
	if is, err := mounts.Is(disk + "/pod/v"); err != nil || !is {
		t.Fatalf("the mount did not propagate to the second path: %v", err)
	}
	must(t, mounts.Remove(state+"/pod"))
	if _, err := os.Lstat(disk + "/pod"); !os.IsNotExist(err) {
		t.Errorf("got %v, want the directory removed", err)
	}
	must(t, os.MkdirAll(state+"/pod/v", 0o755))
	bindMount(t, host, disk+"/pod/v")
	must(t, unix.Unmount(state+"/pod/v", 0), mounts.Remove(state+"/pod"))
	if _, err := os.Stat(host + "/f"); err != nil {
		t.Error(err)
	}
}

// The main thread lives as long as the process, so it would keep disks busy if it entered its own mount namespace.
func TestRemove_MainThreadKeepsNamespace(t *testing.T) {
	top, host := t.TempDir(), t.TempDir()
	for range 100 {
		must(t, os.MkdirAll(top+"/d/m", 0o755), unix.Mount(host, top+"/d/m", "", unix.MS_BIND, ""), mounts.Remove(top+"/d"))
	}
	first, err := os.Readlink("/proc/self/ns/mnt")
	must(t, err)
	here, err := os.Readlink("/proc/thread-self/ns/mnt")
	must(t, err)
	if first != here {
		t.Errorf("got the main thread in namespace %s, want %s", first, here)
	}
}

// A mounted file system may fail every request, like a network file system whose server is gone.
func TestRemove_ToleratesDisconnectedFileSystem(t *testing.T) {
	prerequisite.Device(t, "/dev/fuse")
	top, host := t.TempDir(), t.TempDir()
	must(t, os.MkdirAll(top+"/pod/v", 0o755))
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err, unix.Mount("dead", host, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse)), unix.Close(fuse))
	t.Cleanup(func() { _ = unix.Unmount(host, unix.MNT_DETACH) })
	must(t, unix.Mount(host, top+"/pod/v", "", unix.MS_BIND, ""))
	if _, err := os.Stat(top + "/pod/v"); err == nil {
		t.Fatal("got no error, want Stat to fail on the disconnected file system")
	}
	if is, err := mounts.Is(top + "/pod/v"); err != nil || !is {
		t.Errorf("got mounted %v, %v, want true", is, err)
	}
	must(t, mounts.Remove(top+"/pod"))
	if is, err := mounts.Is(host); err != nil || !is {
		t.Errorf("the host's mount was removed: %v", err)
	}
}

// Resolving the path of a nested mount accesses the outer file system, which may hang.
func TestUnmount_HungParentFileSystem(t *testing.T) {
	prerequisite.Device(t, "/dev/fuse")
	outer := t.TempDir()
	inner := outer + "/inner"
	must(t, unix.Mount("tmpfs", outer, "tmpfs", 0, ""), os.Mkdir(inner, 0o755), unix.Mount("tmpfs", inner, "tmpfs", 0, ""))
	t.Cleanup(func() { _ = unix.Unmount(outer, unix.MNT_DETACH) })
	fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	must(t, err, unix.Mount("silent", outer, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fuse.Fd())))
	t.Cleanup(func() { _ = unix.Unmount(outer, unix.MNT_DETACH) })
	tried := make(chan error, 1)
	go func() { tried <- mounts.Unmount(t.Context(), inner, time.Millisecond) }()
	select {
	case err := <-tried:
		if err == nil {
			t.Error("got no error, want Unmount to fail")
		}
	case <-time.After(10 * time.Second):
		t.Error("Unmount is blocked on the hung file system")
	}
	must(t, fuse.Close()) // unblocks pending requests
}
