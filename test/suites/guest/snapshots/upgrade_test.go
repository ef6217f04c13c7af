package snapshots

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// openLoop opens a volume as 0.2.0 does, which knows only loop devices.
func (n *node) openLoop(t *testing.T, name string) *loop.Device {
	t.Helper()
	image, err := os.OpenFile(filepath.Join(n.dir, "volumes", name, "disk"), os.O_RDWR, 0)
	check(t, err)
	defer image.Close()
	device, err := loop.Attach(t.Context(), image, func(*loop.Device) error { return nil })
	check(t, err)
	return device
}

// wantCopy checks that a volume whose pod bypasses the device mapper is copied.
func wantCopy(t *testing.T, v staged) {
	t.Helper()
	device, err := v.node.pool.Open(t.Context(), v.name)
	check(t, err)
	check(t, device.Close())
	if device.Name() != v.device {
		t.Errorf("got the device %s, want %s, which the pod uses", device.Name(), v.device)
	}
	data := randomBytes(8, mib)
	check(t, writeAt(v.data(), data, 0, true))
	c, err := v.node.Capture(t.Context(), request(v.name))
	check(t, err)
	defer release(t, c)
	check(t, writeAt(v.data(), make([]byte, mib), 0, true))
	wantContent(t, dataOf(c.Views[0]), data)
	if got := c.Views[0].Method; got != sitebackup.MethodCopy {
		t.Errorf("got the method %s, want a copy", got)
	}
}

func TestUpgrade_SnapshotsBeginWithTheNextMount(t *testing.T) {
	for _, fsType := range []string{"", "ext4"} {
		n := newNode(t, 200*mib)
		n.create(t, "v", fsType, 16*mib)
		device := n.openLoop(t, "v")
		v := staged{node: n, name: "v", device: device.Name()}
		if fsType == "" {
			check(t, device.Hold(true))
		} else {
			v.dir = t.TempDir()
			check(t, unix.Mount(v.device, v.dir, fsType, 0, ""))
		}
		check(t, device.Close())
		v.node = n.restart(t)
		wantCopy(t, v)
		v.unstage(t)
		v = n.stage(t, "v")
		release(t, n.snapshot(t, request("v")))
		v.unstage(t)
		n.awaitDevices(t)
	}
}

func TestRollback_NoSecondMountAndNoLeftovers(t *testing.T) {
	n, data := newNode(t, 200*mib), randomBytes(9, mib)
	n.create(t, "v", "ext4", 16*mib)
	v := n.stage(t, "v")
	check(t, writeAt(v.data(), data, 0, false))
	device := n.openLoop(t, "v")
	if err := unix.Mount(device.Name(), t.TempDir(), "ext4", 0, ""); !errors.Is(err, unix.EBUSY) {
		t.Fatalf("a second mount through the loop device: got %v, want EBUSY", err)
	}
	check(t, errors.Join(device.Hold(false), device.Close(), unix.Unmount(v.dir, 0)))
	n.awaitDevices(t)
	device = n.openLoop(t, "v")
	check(t, errors.Join(unix.Mount(device.Name(), v.dir, "ext4", 0, ""), device.Close()))
	wantContent(t, v.data(), data)
	check(t, unix.Unmount(v.dir, 0))
}

// 0.2.0 does not remove the mapping of a raw volume. A snapshot of it would miss the writes of the next pod.
func TestRollback_RawVolumeThatBypassesItsMappingIsCopied(t *testing.T) {
	n := newNode(t, 200*mib)
	n.create(t, "v", "", 16*mib)
	n.stage(t, "v")
	device, published := n.openLoop(t, "v"), filepath.Join(t.TempDir(), "device")
	check(t, errors.Join(os.WriteFile(published, nil, 0o600), unix.Mount(device.Name(), published, "", unix.MS_BIND, ""), device.Close()))
	v := staged{node: n.restart(t), name: "v", device: device.Name()}
	wantCopy(t, v)
	check(t, unix.Unmount(published, 0))
	v.unstage(t)
}
