package mounts

import (
	"fmt"
	"os"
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
	_ = unix.Unmount(fuseConnections, unix.MNT_DETACH) // In the tests' namespace only. A container lacks the control files too.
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
	table, err := Table(dir)
	if err != nil || len(table) != 1 {
		t.Fatalf("got the mounts %v and the error %v, want one mount", table, err)
	}
	connection, err := FUSEConnectionOf(table[0])
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range []FUSEConnection{{}, {AbortFile: connection.AbortFile, Inode: connection.Inode + 1}} {
		if err := other.Abort(); err != nil || isAborted() {
			t.Fatalf("got the error %v, or %+v has aborted another connection", err, other)
		}
	}
	if err := connection.Abort(); err != nil || !isAborted() {
		t.Errorf("got the error %v, or %+v is not aborted", err, connection)
	}
}
