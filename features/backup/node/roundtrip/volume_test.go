package roundtrip

import (
	"context"
	"os"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// volume is a volume in a pool, as a pod uses it.
type volume struct {
	disks.Volume
	poolName, mountPoint string
	pool                 disks.Backend
	live                 bool
	lastSnapshot         string
	root                 *os.File // nil unless it is mounted
	mappings             [][]byte
}

func (v *volume) handle() string { return disks.Handle(v.poolName, v.Name) }

// mount does what the CSI driver does for a new pod, unless the volume is mounted.
func (v *volume) mount(t rapid.TB) {
	t.Helper()
	if v.root != nil {
		return
	}
	device, err := v.pool.Open(context.Background(), v.Name)
	must(t, err)
	defer device.Close()
	state, err := filesystem.ReadState(device)
	must(t, err)
	must(t, state.Repair(context.Background(), device.Name(), v.Size))
	must(t, os.MkdirAll(v.mountPoint, 0o700))
	must(t, unix.Mount(device.Name(), v.mountPoint, v.FSType, 0, filesystem.Options(v.FSType)))
	v.root, err = os.Open(v.mountPoint)
	must(t, err)
	if state.Size < v.Size {
		must(t, filesystem.Grow(v.FSType, v.mountPoint, device, v.Size))
	}
}

func (v *volume) unmount(t rapid.TB) {
	t.Helper()
	if v.root == nil {
		return
	}
	for _, mapping := range v.mappings {
		must(t, unix.Munmap(mapping))
	}
	must(t, v.root.Close())
	v.root, v.mappings = nil, nil
	// A child process holds the test's descriptors between its fork and its exec.
	must(t, poll.Wait(time.Minute, func() error { return unix.Unmount(v.mountPoint, 0) }))
}

// crash loses what a power failure loses: everything that the file system has not written, including its journal's buffers.
// btrfs has no such request, and is unmounted cleanly.
func (v *volume) crash(t rapid.TB) {
	t.Helper()
	const ioctlShutdown, noLogFlush = 0x8004587d, 2 // from the kernel's fs/ext4/ext4.h and fs/xfs/libxfs/xfs_fs.h
	if v.FSType != "btrfs" {
		must(t, unix.IoctlSetPointerInt(int(v.root.Fd()), ioctlShutdown, noLogFlush))
	}
	v.unmount(t)
}

func (v *volume) expand(t rapid.TB, size int64) {
	t.Helper()
	v.unmount(t)
	grown, err := v.pool.Grow(context.Background(), v.Name, size, 0)
	must(t, err)
	v.Volume = grown
	v.mount(t)
}

func (v *volume) remove(t rapid.TB) {
	t.Helper()
	v.unmount(t)
	must(t, poll.Wait(time.Minute, func() error { return v.pool.Delete(context.Background(), v.Name) }))
}

// becomeQuiet waits until the latest change is so old that a later backup may rely on the files' times.
func becomeQuiet(t rapid.TB) {
	t.Helper()
	start := time.Now()
	must(t, poll.Wait(time.Minute, func() error {
		if time.Since(start) < 200*time.Millisecond {
			return os.ErrDeadlineExceeded
		}
		return nil
	}))
}
