package blockdevice

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

// newLoopDevice attaches a zeroed file to a loop device and returns both paths.
func newLoopDevice(t *testing.T) (device, file string) {
	t.Helper()
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "blkid", "mount", "mkfs.ext4")
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, ""); err != nil { // this machine's disk may be slow
		t.Fatal(err)
	}
	// A detached loop device keeps its file open until the last process, such as another test's losetup, closes the device.
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	file = filepath.Join(dir, "disk")
	f, err := os.Create(file)
	if err == nil {
		err = f.Truncate(64 << 20)
	}
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	out, err := exec.Command("losetup", "--find", "--show", file).CombinedOutput()
	if err != nil {
		t.Fatalf("losetup: %v: %s", err, out)
	}
	device = strings.TrimSpace(string(out))
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", device).CombinedOutput(); err != nil {
			t.Errorf("losetup: %v: %s", err, out)
		}
	})
	return device, file
}

func mountInTempDir(t *testing.T, s Spec) (string, error) {
	t.Helper()
	dir := t.TempDir()
	err := Mount(t.Context(), s, dir)
	if err == nil {
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	}
	return dir, err
}

func TestMount_FormatsEmptyDeviceOnce(t *testing.T) {
	dev, _ := newLoopDevice(t)
	if ok, err := Is(dev); !ok || err != nil {
		t.Errorf("Is(%s): got false, %v, want true", dev, err)
	}
	if _, err := mountInTempDir(t, Spec{Device: dev, ReadOnly: true}); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("empty read-only device: got %v, want an error that mentions read-only", err)
	}
	first, err := mountInTempDir(t, Spec{Device: dev})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(first+"/f", []byte("x"), 0o644); err != nil {
		t.Fatal(err)
	}
	second, err := mountInTempDir(t, Spec{Device: dev, Type: "ext4"}) // while another pod has it mounted
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := os.Remove(second + "/lost+found"); err != nil && !os.IsNotExist(err) {
			t.Error(err)
		}
	}
	if err := unix.Unmount(first, 0); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(second + "/f"); string(b) != "x" {
		t.Errorf("got %q, %v, want the data from the first mount", b, err)
	}
	if err := unix.Unmount(second, 0); err != nil {
		t.Fatal(err)
	}
	third, err := mountInTempDir(t, Spec{Device: dev, ReadOnly: true, Options: []string{"noatime"}})
	if err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(third + "/f"); string(b) != "x" {
		t.Errorf("got %q, %v, want the data from the first mount", b, err)
	}
	if err := os.WriteFile(third+"/g", nil, 0o644); err == nil {
		t.Error("got no error, want a write to the read-only mount to fail")
	}
}

// Whoever can create a pod chooses the fsType of an inline iSCSI volume.
func TestMount_RefusesAnotherTypeForAMountedDevice(t *testing.T) {
	dev, _ := newLoopDevice(t)
	if _, err := mountInTempDir(t, Spec{Device: dev}); err != nil {
		t.Fatal(err)
	}
	for _, fsType := range []string{"tmpfs", "ramfs,ext4", "xfs"} {
		if _, err := mountInTempDir(t, Spec{Device: dev, Type: fsType}); err == nil || !strings.Contains(err.Error(), "is mounted as ext4") {
			t.Errorf("%s: got %v, want a refusal that names the device's type", fsType, err)
		}
	}
}

// flushDevice writes the device's cached data to its backing file.
func flushDevice(t *testing.T, dev string) {
	t.Helper()
	f, err := os.Open(dev)
	if err == nil {
		err = errors.Join(f.Sync(), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Existing data must survive when its device is specified as a volume by mistake.
func TestMount_PreservesExistingData(t *testing.T) {
	for name, c := range map[string]struct{ fill, want string }{
		"another file system": {"mkfs.ext2 -q $0", "ext2"},
		"partitions":          {`printf '\0\0\0\0\203\0\0\0\0\010\0\0\0\040\0\0' | dd of=$0 bs=1 seek=446 conv=notrunc status=none; printf '\125\252' | dd of=$0 bs=1 seek=510 conv=notrunc status=none`, "partition table"},
		"swap":                {"mkswap -q $0", "swap"},
		"unknown raw data":    {"printf hello | dd of=$0 bs=1 seek=5000 conv=notrunc status=none", "data of an unknown kind"},
	} {
		t.Run(name, func(t *testing.T) {
			dev, file := newLoopDevice(t)
			if out, err := exec.Command("sh", "-c", c.fill, dev).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			flushDevice(t, dev)
			before, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := mountInTempDir(t, Spec{Device: dev}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want an error that mentions %s", err, c.want)
			}
			flushDevice(t, dev)
			if after, _ := os.ReadFile(file); string(after) != string(before) {
				t.Error("the device's content changed")
			}
		})
	}
}

// blkid returns the same result for an unreadable device as for an empty one.
func TestMount_DoesNotFormatUnreadableDevice(t *testing.T) {
	dev, file := newLoopDevice(t)
	if err := os.Truncate(file, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := mountInTempDir(t, Spec{Device: dev}); err == nil || strings.Contains(err.Error(), "mkfs") {
		t.Error(err)
	}
}

func TestMount_DoesNotFormatBusyDevice(t *testing.T) {
	dev, _ := newLoopDevice(t)
	fd, err := unix.Open(dev, unix.O_RDWR|unix.O_EXCL|unix.O_CLOEXEC, 0) // as vgcreate does
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	if _, err := mountInTempDir(t, Spec{Device: dev}); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Error(err)
	}
}
