package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func runTool(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := hosttool.Tool{Name: program}.Run(context.WithoutCancel(t.Context()), args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// mountLoopVolume mounts a sparse file, which frees discarded blocks as an RBD image does.
func mountLoopVolume(t *testing.T, fsType string) (image, device, target string) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "mkfs."+fsType, "fstrim")
	image, target = t.TempDir()+"/image", t.TempDir()
	runTool(t, "truncate", "--size=320M", image)
	device = runTool(t, "losetup", "--find", "--show", image)
	t.Cleanup(func() { runTool(t, "losetup", "--detach", device) })
	if err := filesystem.Make(t.Context(), fsType, device, false); err != nil {
		t.Fatal(err)
	}
	runTool(t, "mount", device, target)
	t.Cleanup(func() { runTool(t, "umount", target) })
	return image, device, target
}

func TestTrimAll_FreesTheSpaceOfDeletedFiles(t *testing.T) {
	image, _, target := mountLoopVolume(t, "ext4")
	allocated := func() int64 {
		var st syscall.Stat_t
		if err := syscall.Stat(image, &st); err != nil {
			t.Fatal(err)
		}
		return st.Blocks * 512
	}
	runTool(t, "dd", "if=/dev/urandom", "of="+target+"/file", "bs=1M", "count=32", "conv=fsync")
	runTool(t, "rm", target+"/file")
	runTool(t, "sync", "--file-system", target)
	s, before := &attachments{dir: t.TempDir()}, allocated()
	if err := s.save(&attachment{ID: "a", Pool: cephapi.Replicated, Target: target, Ready: true}); err != nil {
		t.Fatal(err)
	}
	if err := s.trimAll(t.Context()); err != nil || before-allocated() < 24<<20 {
		t.Errorf("got %d bytes freed and error %v, want most of the deleted 32 MiB", before-allocated(), err)
	}
}

func TestGrowMounted_FillsTheDevice(t *testing.T) {
	for _, fsType := range []string{"ext4", "xfs"} {
		image, device, target := mountLoopVolume(t, fsType)
		runTool(t, "truncate", "--size=640M", image)
		runTool(t, "losetup", "--set-capacity", device)
		size, err := deviceSize(device)
		if err != nil || size != 640<<20 {
			t.Fatalf("got the size %d and error %v, want 640 MiB", size, err)
		}
		refusal := filesystem.CanGrow(fsType)
		for range 2 {
			if err := growMounted(t.Context(), device, target, size); (err == nil) != (refusal == nil) {
				t.Fatalf("%s: got %v, want %v", fsType, err, refusal)
			}
		}
		var st syscall.Statfs_t
		if err := syscall.Statfs(target, &st); err != nil || refusal == nil && int64(st.Blocks)*st.Frsize < 500<<20 {
			t.Errorf("%s: got %d blocks and error %v, want more than 500 MiB", fsType, st.Blocks, err)
		}
	}
}

// A FIFO without a writer stands for a device whose reads do not end.
func TestGrowMounted_DoesNotWaitForAHungDevice(t *testing.T) {
	device := t.TempDir() + "/device"
	if err := syscall.Mkfifo(device, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := growMounted(ctx, device, os.DevNull, 1<<30); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want the end of the context", err)
	}
}

func TestMountSnapshot_CoversTheVolumeWithItsOwnSnapshot(t *testing.T) {
	prerequisite.LoopDevices(t) // This implies the right to mount.
	target := t.TempDir()
	runTool(t, "mkdir", "-p", target+"/.snap/_backup-a_12/wanted", target+"/.snap/_backup-ab_12/other")
	if err := (&attachment{Volume: "backup-c", Target: target}).mountSnapshot(t.Context()); err == nil {
		t.Fatal("got no error for a missing snapshot")
	}
	if err := (&attachment{Volume: "backup-a", Target: target}).mountSnapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	defer runTool(t, "umount", target)
	if got := runTool(t, "ls", "-A", target); got != "wanted" {
		t.Errorf("got the files %q, want those of the snapshot", got)
	}
}

// The test holds /dev/fuse and never answers, like a client whose Ceph cluster is down.
func TestMountSnapshot_DoesNotWaitForAHungVolume(t *testing.T) {
	prerequisite.LoopDevices(t) // This implies the right to mount.
	prerequisite.Device(t, "/dev/fuse")
	target := t.TempDir()
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer device.Close()
	if err := syscall.Mount("test", target, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device.Fd())); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := syscall.Unmount(target, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- (&attachment{Volume: "backup-a", Target: target}).mountSnapshot(ctx) }()
	select {
	case err := <-result:
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the end of the context", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the call still waits for the volume after its context has ended")
	}
}
