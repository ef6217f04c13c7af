package images

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// writeSector opens a raw volume, writes its first sector and returns the sector's size.
func writeSector(t *testing.T, p *Pool, name string) int {
	t.Helper()
	d := must[disks.Device](t)(p.Open(t.Context(), name))
	f := must[*os.File](t)(os.OpenFile(d.Name(), os.O_RDWR, 0))
	size := must[int](t)(unix.IoctlGetInt(int(f.Fd()), unix.BLKSSZGET))
	_, err := f.Write(make([]byte, size))
	if err := errors.Join(err, f.Sync(), f.Close(), d.Close()); err != nil {
		t.Fatal(err)
	}
	// The kernel frees the device shortly after it was closed.
	disk := must[*os.File](t)(os.Open(p.path("volumes", name, "disk")))
	for d := must[*loop.Device](t)(loop.Find(disk)); d != nil; d = must[*loop.Device](t)(loop.Find(disk)) {
		if err := errors.Join(d.Close(), t.Context().Err()); err != nil {
			t.Fatal(err)
		}
	}
	if err := disk.Close(); err != nil {
		t.Fatal(err)
	}
	return size
}

func TestOpen_RawVolumeKeepsItsSectorSize(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "xfs", 400*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	record := p.path("volumes", "v", "volume.json")
	unrecorded := must[[]byte](t)(os.ReadFile(record))
	want := writeSector(t, p, "v")
	must[disks.Snapshot](t)(p.Snap(t.Context(), "s", "v"))
	retryAborted[disks.Volume](t)(func() (disks.Volume, error) {
		return p.Create(t.Context(), disks.VolumeSpec{Name: "restored", From: disks.Source{Snapshot: "s"}})
	})
	for _, name := range []string{"v", "restored"} {
		if got := writeSector(t, p, name); got != want {
			t.Errorf("volume %s after a snapshot: got sectors of %d bytes, want %d", name, got, want)
		}
	}
	if err := errors.Join(os.WriteFile(record, unrecorded, 0o600), p.Unsnap(t.Context(), "s")); err != nil {
		t.Fatal(err)
	}
	if got := writeSector(t, p, "v"); got != want {
		t.Errorf("a volume of an earlier version: got sectors of %d bytes, want %d", got, want)
	}
	if got := string(must[[]byte](t)(os.ReadFile(record))); !strings.Contains(got, `"format":1,`) {
		t.Errorf("got %s, want format 1, which earlier versions open", got)
	}
}

// contextWithHook reports when its user begins to wait.
type contextWithHook struct {
	context.Context
	onWait func()
}

func (c contextWithHook) Done() <-chan struct{} {
	c.onWait()
	return c.Context.Done()
}

func TestOpen_LetsAShortCopyFinish(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 64*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	unlock := must[func()](t)(p.locks.Take(t.Context(), "copied", "volumes", "v"))
	wanted, unregister := p.runningCopies.register("v")
	finishCopy := sync.OnceFunc(func() {
		if wanted.Err() != nil {
			t.Error("got a cancelled copy, want the pod to wait first")
		}
		unregister()
		unlock()
	})
	if err := must[disks.Device](t)(p.Open(contextWithHook{t.Context(), finishCopy}, "v")).Close(); err != nil {
		t.Fatal(err)
	}
}

func TestOpen_CancelsACopyOfTheVolume(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 64*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	if err := overwriteFile(p.path("volumes", "v", "disk"), 1); err != nil {
		t.Fatal(err)
	}
	// Hold the copy at its start until the pod has asked for the volume.
	started, resume := make(chan struct{}), make(chan struct{})
	p.cfg.Spare = func(int64) int64 { close(started); <-resume; return 0 }
	copied := make(chan error, 1)
	go func() {
		for {
			if _, err := p.Snap(t.Context(), "s", "v"); disks.CodeOf(err) != disks.Aborted {
				copied <- err
				return
			}
		}
	}()
	<-started
	if _, err := p.Open(expiredContext(t), "v"); disks.CodeOf(err) != disks.Aborted {
		t.Errorf("open during the copy: got %v, want to be asked to retry", err)
	}
	close(resume)
	if err := <-copied; disks.CodeOf(err) != disks.FailedPrecondition || !strings.Contains(err.Error(), "cancelled because a pod") {
		t.Errorf("the snapshot: got %v, want it cancelled", err)
	}
	if err := must[disks.Device](t)(p.Open(t.Context(), "v")).Close(); err != nil {
		t.Fatal(err)
	}
	if got := must[[]disks.Snapshot](t)(p.Snapshots()); len(got) > 0 {
		t.Errorf("got the snapshots %v, want none", got)
	}
}

func expiredContext(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func TestDescribeDeviceHolders_ReportsStackedDevice(t *testing.T) {
	sys := t.TempDir()
	if err := os.MkdirAll(filepath.Join(sys, "loop7", "holders", "dm-3"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got, want := describeDeviceHolders(sys, "/dev/loop7"), "activated dm-3 on top of /dev/loop7"; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
