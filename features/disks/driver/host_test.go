package driver

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestPublish_SingleWriterBelowASharedBindMount(t *testing.T) {
	top, d := t.TempDir(), newDriver(t.TempDir())
	data, kubelet := filepath.Join(top, "data"), filepath.Join(top, "kubelet")
	if err := errors.Join(os.Mkdir(data, 0o700), os.Mkdir(kubelet, 0o700), unix.Mount(data, data, "", unix.MS_BIND, ""),
		unix.Mount("", data, "", unix.MS_SHARED, ""), unix.Mount(data, kubelet, "", unix.MS_BIND, "")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(unix.Unmount(kubelet, unix.MNT_DETACH), unix.Unmount(data, unix.MNT_DETACH)); err != nil {
			t.Error(err)
		}
	})
	id, staging, single := createVolume(t, d, "v", "ext4").VolumeId, filepath.Join(kubelet, "staged", "mount"), volumeCapability("ext4")
	single.AccessMode.Mode = csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	if _, err := d.NodeStageVolume(t.Context(), &csi.NodeStageVolumeRequest{VolumeId: id, StagingTargetPath: staging, VolumeCapability: single}); err != nil {
		t.Fatal(err)
	}
	publish := func(pod string) error {
		_, err := d.NodePublishVolume(t.Context(), &csi.NodePublishVolumeRequest{VolumeId: id, StagingTargetPath: staging, TargetPath: filepath.Join(kubelet, pod, "mount"), VolumeCapability: single})
		return err
	}
	if err := publish("first"); err != nil {
		t.Errorf("first pod: got %v, want success", err)
	}
	if err := publish("second"); disks.CodeOf(err) != disks.FailedPrecondition {
		t.Errorf("second pod: got %v, want a refusal", err)
	}
}

func TestStage_WhileProgramsAreStarted(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	d, at := newDriver(t.TempDir()), t.TempDir()
	createVolume(t, d, "v", "ext4")
	v := disks.Volume{Name: "v", FSType: "ext4", Size: 16 * mib}
	dev, err := d.cfg.Pools[disks.DefaultPool].Open(t.Context(), v.Name)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for ctx.Err() == nil {
				_ = exec.Command("true").Run() // only the fork matters
			}
		})
	}
	for i := range 100 {
		_, err := prepareFileSystem(ctx, v, dev)
		if err == nil {
			err = unix.Mount(dev.Name(), at, "ext4", unix.MS_RDONLY, "")
		}
		if err == nil {
			err = unix.Unmount(at, 0)
		}
		if err != nil {
			t.Errorf("mount %d: got %v, want success", i, err)
			break
		}
	}
	cancel()
	wg.Wait()
	if err := dev.Close(); err != nil {
		t.Error(err)
	}
}

// slowPool is a backend whose Pool method blocks until the channel is closed.
type slowPool struct {
	disks.Backend
	unblock <-chan struct{}
}

func (p slowPool) Pool(context.Context) disks.Pool {
	<-p.unblock
	return disks.Pool{Method: disks.Image}
}

func TestPools_OneHangsAndOthersAreHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		never, atOnce := make(chan struct{}), make(chan struct{})
		close(atOnce)
		defer close(never)
		d := New(Config{Pools: map[string]disks.Backend{"a": slowPool{unblock: never}, "b": slowPool{unblock: atOnce}, "c": slowPool{unblock: never}}})
		for range 40 {
			if got := d.Pools(t.Context()).Pools; got[0].Message == "" || got[1].Method != disks.Image || got[2].Message == "" {
				t.Fatalf("got %+v, want only a and c reported as hung", got)
			}
		}
	})
}

// inspectOnlyBackend is a backend that implements Inspect and fails the test if the more expensive Volume method is called.
type inspectOnlyBackend struct {
	disks.Backend
	t *testing.T
}

func (p inspectOnlyBackend) Inspect(name string) (disks.Device, error) {
	return p.Open(p.t.Context(), name)
}

func (p inspectOnlyBackend) Volume(name string) (disks.Volume, error) {
	p.t.Error("a usage reading looks the volume up, which runs LVM commands")
	return p.Backend.Volume(name)
}

func TestVolumeStats_UseInspectWhereTheBackendHasIt(t *testing.T) {
	for _, fs := range []string{"", "ext4"} {
		dir, at := t.TempDir(), t.TempDir()
		d, staging, target := newDriver(dir), filepath.Join(at, "staging"), filepath.Join(at, "pod")
		v := createVolume(t, d, "v", fs)
		stageAndPublish(t, dir, v.VolumeId, fs, staging, target, false)
		d.cfg.Pools[disks.DefaultPool] = inspectOnlyBackend{d.cfg.Pools[disks.DefaultPool], t}
		got, err := d.NodeGetVolumeStats(t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: v.VolumeId, VolumePath: target})
		if err != nil || got.Usage[0].Total > v.CapacityBytes || got.Usage[0].Total < v.CapacityBytes/2 || (len(got.Usage) == 1) != (fs == "") {
			t.Errorf("file system %q: got %v, %v, want the usage of %d bytes", fs, got, err, v.CapacityBytes)
		}
		unstage(t, dir, v.VolumeId, staging, target)
	}
}

func TestVolumeStats_DuringABackup(t *testing.T) {
	for _, fs := range []string{"", "ext4"} {
		dir, at := t.TempDir(), t.TempDir()
		d, staging, target := newDriver(dir), filepath.Join(at, "staging"), filepath.Join(at, "pod")
		v := createVolume(t, d, "v", fs)
		stageAndPublish(t, dir, v.VolumeId, fs, staging, target, false)
		source, err := d.cfg.Pools[disks.DefaultPool].(backuppool.Pool).LockSource(t.Context(), "v")
		if err != nil {
			t.Fatal(err)
		}
		got, err := d.NodeGetVolumeStats(t.Context(), &csi.NodeGetVolumeStatsRequest{VolumeId: v.VolumeId, VolumePath: target})
		if err != nil || got.Usage[0].Total < v.CapacityBytes/2 {
			t.Errorf("file system %q: got %v, %v, want the usage of %d bytes", fs, got, err, v.CapacityBytes)
		}
		source.Unlock()
		unstage(t, dir, v.VolumeId, staging, target)
	}
}
