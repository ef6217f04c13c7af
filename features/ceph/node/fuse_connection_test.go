package node

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The test holds /dev/fuse and never answers, like the child of a killed ceph-fuse.
func TestFUSEConnection_AbortsOnlyItsOwnMount(t *testing.T) {
	prerequisite.Root(t)
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR|unix.O_NONBLOCK, 0)
	if err != nil {
		prerequisite.Missing(t, "%v", err)
	}
	defer device.Close()
	dir := t.TempDir()
	runtime.LockOSThread() // The thread and its mount namespace end with the test.
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, ""); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("fusectl", fuseConnections, "fusectl", 0, ""); err != nil && !errors.Is(err, unix.EBUSY) {
		t.Fatal(err)
	}
	fd := int(device.Fd())
	if err := unix.Mount("test", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd)); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }()
	isAborted := func() bool {
		events := []unix.PollFd{{Fd: int32(fd)}}
		_, err := unix.Poll(events, 0)
		return err == nil && events[0].Revents&unix.POLLERR != 0
	}
	connection := fuseConnectionAt(dir)
	fuseConnection{connection.AbortFile, connection.Inode + 1}.abort()
	if isAborted() {
		t.Fatal("the connection of an earlier mount with the same name has aborted this one")
	}
	if connection.abort(); !isAborted() {
		t.Errorf("%+v is not aborted", connection)
	}
}
