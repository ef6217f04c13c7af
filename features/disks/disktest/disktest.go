// Package disktest provides scratch file systems for tests. Each is an image file that is mounted in the test's mount
// namespace (see nodeagent/mounts/mountstest).
package disktest

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Disk mounts a new file system of the given type and size and returns its mount point.
func Disk(t testing.TB, fs string, size int64) string {
	t.Helper()
	return mountNewFileSystem(t, fs, size, func(path string) error { return filesystem.Make(context.Background(), fs, path, true) })
}

// Seconds is like Disk for an ext4 file system with one-second timestamps, as small or old disks have.
func Seconds(t testing.TB, size int64) string {
	t.Helper()
	return mountNewFileSystem(t, "ext4", size, func(path string) error { return exec.Command("mkfs.ext4", "-q", "-F", "-I", "128", path).Run() })
}

func mountNewFileSystem(t testing.TB, fs string, size int64, mkfs func(path string) error) string {
	t.Helper()
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs."+fs)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	f, err := os.Create(filepath.Join(dir, "disk"))
	must(err)
	defer f.Close()
	must(f.Truncate(size))
	must(mkfs(f.Name()))
	dev, err := loop.Attach(context.Background(), f, func(*loop.Device) error { return nil })
	must(err)
	defer dev.Close()
	mountPoint := filepath.Join(dir, "mounted")
	must(os.Mkdir(mountPoint, 0o700))
	must(unix.Mount(dev.Name(), mountPoint, fs, 0, filesystem.Options(fs)))
	t.Cleanup(func() {
		// A loop device holds its file until the kernel has detached it. That happens in the background, and only after
		// another process that inspects all loop devices has closed it.
		if err := poll.Wait(time.Minute, func() error { return unix.Unmount(mountPoint, 0) }); err != nil {
			t.Errorf("unmount the test's disk: %v, %v", err, unix.Unmount(mountPoint, unix.MNT_DETACH))
		}
	})
	return mountPoint
}
