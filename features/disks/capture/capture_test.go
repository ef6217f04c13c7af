package capture

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
)

var volumeFormats = append([]string{""}, disks.FileSystems...)

func TestCapture_KeepsContentOfVolumeInUse(t *testing.T) {
	for _, poolFS := range disks.FileSystems {
		method := poolMethod(poolFS)
		for _, fsType := range volumeFormats {
			t.Run("pool="+poolFS+",volume="+fsType, func(t *testing.T) {
				f := newFixture(t, poolFS)
				path, req := f.createAndUse("v", fsType), request("v")
				req.BeforeFreeze = func(context.Context) error { return writeData(path, "old") }
				req.AfterThaw = func() { check(t, writeData(path, "new")) }
				c := f.mustCapture(req)
				wantData(t, path, "new")
				check(t, f.pool.Keep(t.Context()))
				view := c.Views[0]
				wantData(t, view.Path, "old")
				if view.Method != method || view.Block != (fsType == "") || view.Block && view.Bytes != 32*mib || c.Pause <= 0 {
					t.Errorf("got %+v after a pause of %v, want the method %s", view, c.Pause, method)
				}
				if !view.Block && !errors.Is(writeData(view.Path, "x"), unix.EROFS) {
					t.Error("got a writable view, want a read-only one")
				}
				if got := f.pool.Pool(t.Context()); got.Volumes != 1 || got.SnapshotCount != 0 || got.Message != "" {
					t.Errorf("got %+v, want a healthy pool that lists no copy", got)
				}
			})
		}
	}
}

func TestCapture_TwoVolumesAtOneInstant(t *testing.T) {
	f := newFixture(t, "ext4")
	var files []*os.File
	for _, name := range []string{"wal", "table"} {
		file, err := os.Create(dataFile(f.createAndUse(name, "ext4")))
		check(t, err)
		defer file.Close()
		files = append(files, file)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		var err error
		for i := 0; err == nil && ctx.Err() == nil; i++ {
			_, err = files[i%2].WriteString("x")
			time.Sleep(50 * time.Microsecond)
		}
		done <- err
	}()
	defer func() { stop(); check(t, <-done) }()
	for range 3 {
		c := f.mustCapture(request("wal", "table"))
		wal, table := len(readData(t, c.Views[0].Path)), len(readData(t, c.Views[1].Path))
		if wal == 0 || wal != table && wal != table+1 {
			t.Errorf("got %d and %d writes, want the first volume ahead by at most one", wal, table)
		}
		check(t, c.Release(ctx))
	}
}

func TestCapture_UnusedVolumeHasNoTimeLimit(t *testing.T) {
	f, req := newFixture(t, "ext4"), request("v")
	f.create("v", "ext4")
	req.FreezeTimeout, req.Volumes[0].Live = time.Nanosecond, true
	if c := f.mustCapture(req); c.Pause != 0 || c.Views[0].Method != poolMethod("ext4") {
		t.Errorf("got %+v, want a capture without a pause", c)
	}
	if v, err := f.pool.Volume("v"); err != nil || !v.Blank {
		t.Errorf("got %+v, %v, want the volume still blank", v, err)
	}
}

func TestCapture_LiveFilesNeedNoSpace(t *testing.T) {
	f, req := newFixture(t, "ext4"), request("v")
	path := f.createAndUse("v", "ext4")
	f.spare, req.Volumes[0].Live = 1<<40, true
	req.AfterThaw = func() { t.Error("got a call of AfterThaw, want none before the live files are read") }
	view := f.mustCapture(req).Views[0]
	check(t, writeData(path, "later"))
	wantData(t, view.Path, "later")
	if err := writeData(view.Path, "x"); !errors.Is(err, unix.EROFS) || view.Method != sitebackup.MethodLive {
		t.Errorf("got %+v and the write result %v, want a read-only live view", view, err)
	}
}

func TestCapture_FailureLeavesNothingBehind(t *testing.T) {
	f := newFixture(t, "ext4")
	path := f.createAndUse("v", "ext4")
	for want, change := range map[string]func(*sitebackup.CaptureRequest){
		"backupFreezeTimeout": func(r *sitebackup.CaptureRequest) { r.FreezeTimeout = time.Nanosecond },
		"no volume named":     func(r *sitebackup.CaptureRequest) { *r = request("v", "missing") },
		"invalid volume":      func(r *sitebackup.CaptureRequest) { *r = request("v", "../v") },
		"free space":          func(*sitebackup.CaptureRequest) { f.spare = 1 << 40 },
		"hook failed": func(r *sitebackup.CaptureRequest) {
			r.BeforeFreeze = func(context.Context) error { return errors.New("hook failed") }
		},
	} {
		req := request("v")
		change(&req)
		if _, err := f.Capture(t.Context(), req); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
		f.spare = 0
		check(t, writeData(path, want))
		check(t, f.mustCapture(request("v")).Release(t.Context()))
	}
}

// copyWithWriter writes to the source device while the copy is taken.
type copyWithWriter struct {
	backuppool.Copy
	device string
}

func (c copyWithWriter) Take(ctx context.Context) error {
	return errors.Join(c.Copy.Take(ctx), writeData(c.device, "x"))
}

func TestTake_RejectsUnmountedVolumeThatChanged(t *testing.T) {
	hideMapper(t)
	for _, fsType := range []string{"", "ext4"} {
		f := newFixture(t, "ext4")
		f.create("v", fsType)
		device := f.use("v", "")
		v, err := f.lockVolume(t.Context(), "p/v")
		check(t, err)
		check(t, v.prepare(t.Context(), false))
		v.copy = copyWithWriter{v.copy, device}
		if err := v.take(t.Context()); err == nil || !strings.Contains(err.Error(), "was written to") {
			t.Errorf("got %v, want the copy rejected", err)
		}
		check(t, v.release(t.Context()))
	}
}

func TestFreezeTargets_PausePodsOnlyIfNeeded(t *testing.T) {
	formatted := disks.Volume{FSType: "ext4"}
	image := &volume{source: backuppool.Source{Volume: formatted}, root: new(blockdev.Root)}
	lvm := &volume{source: backuppool.Source{Volume: formatted, SelfFreezing: true}, root: new(blockdev.Root)}
	for name, c := range map[string]struct {
		volumes []*volume
		roots   int
		pause   bool
	}{
		"two images":    {[]*volume{image, image}, 2, false},
		"raw and image": {[]*volume{{}, image}, 1, true},
		"LVM":           {[]*volume{lvm}, 0, false},
		"LVM and image": {[]*volume{lvm, image}, 1, true},
	} {
		if roots, pause := freezeTargets(c.volumes); len(roots) != c.roots || pause != c.pause {
			t.Errorf("%s: got %d file systems and pause=%v, want %d and %v", name, len(roots), pause, c.roots, c.pause)
		}
	}
}

func TestRecover_UnmountsAnInterruptedFill(t *testing.T) {
	f := newFixture(t, "ext4")
	f.create("v", "ext4")
	_, device, err := f.pool.BeginFill(t.Context(), "v", 0)
	check(t, err)
	check(t, errors.Join(mount(device.Name(), f.mountPoint("p/v"), "ext4", 0, ""), device.Close()))
	check(t, f.Recover(t.Context()))
	check(t, f.pool.DeleteUntouched(t.Context(), "v"))
}

func TestCapture_AcceptsFileSystemFrozenByHook(t *testing.T) {
	f := newFixture(t, "ext4")
	for _, fsType := range disks.FileSystems {
		check(t, writeData(f.createAndUse(fsType, fsType), "old"))
		device, err := f.pool.Open(t.Context(), fsType)
		check(t, err)
		major, minor, err := device.Number()
		check(t, errors.Join(err, device.Close()))
		root, err := blockdev.OpenRoot(unix.Mkdev(major, minor))
		check(t, err)
		req := request(fsType)
		req.BeforeFreeze = func(context.Context) error { return root.Freeze() }
		c, err := f.Capture(t.Context(), req)
		if frozen, err := root.Thaw(); !frozen {
			t.Errorf("%s: got a thawed file system (%v), want it left to the post hook", fsType, err)
		}
		check(t, errors.Join(err, root.Close()))
		wantData(t, c.Views[0].Path, "old")
		check(t, c.Release(t.Context()))
	}
}

// A live volume stands for those that the capture does not freeze itself, such as LVM's. Release closes the input of the
// freeze process, as the death of noded does.
func TestCapture_ThawsWhatOnlyAHookFroze(t *testing.T) {
	f, req := newFixture(t, "ext4"), request("v")
	var mounted unix.Stat_t
	check(t, unix.Stat(f.createAndUse("v", "ext4"), &mounted))
	root, err := blockdev.OpenRoot(mounted.Dev)
	check(t, err)
	defer root.Close()
	req.Volumes[0].Live = true
	req.BeforeFreeze = func(context.Context) error { return root.Freeze() }
	c, err := f.Capture(t.Context(), req)
	check(t, err)
	check(t, c.Release(t.Context()))
	if frozen, err := root.Thaw(); frozen || err != nil {
		t.Errorf("got frozen=%t and %v, want a thawed file system", frozen, err)
	}
}

func TestCapture_PodCanUnmountALiveVolumeDuringTheUpload(t *testing.T) {
	f, req := newFixture(t, "ext4"), request("v")
	dir := f.createAndUse("v", "ext4")
	check(t, writeData(dir, "live"))
	req.Volumes[0].Live = true
	req.BeforeFreeze = func(context.Context) error { return nil }
	c := f.mustCapture(req)
	check(t, unix.Unmount(dir, 0))
	check(t, unix.Mount("none", dir, "tmpfs", 0, "")) // The fixture unmounts the directory.
	wantData(t, c.Views[0].Path, "live")
}

func TestCapture_CopiesOnlyBlocksInUse(t *testing.T) {
	hideMapper(t)
	f, req := newFixture(t, "ext4"), request("v")
	path, content := f.createAndUse("v", "ext4"), strings.Repeat("data", mib/2+1)
	deleted, err := os.Create(path + "/deleted")
	check(t, err)
	_, err = deleted.WriteString(strings.Repeat("x", 18*mib))
	check(t, errors.Join(err, deleted.Sync(), deleted.Close(), writeData(path+"/early", content), os.Remove(deleted.Name())))
	req.BeforeFreeze = func(context.Context) error { return writeData(path+"/late", content) }
	view := f.mustCapture(req).Views[0]
	for _, name := range []string{"/early", "/late"} {
		if got := readData(t, view.Path+name); got != content {
			t.Errorf("%s: got %d other bytes, want the %d that were written", name, len(got), len(content))
		}
	}
	copies, err := filepath.Glob(f.poolDir + "/.new-backup-*/disk")
	if len(copies) != 1 {
		t.Fatalf("got the copies %v, %v, want one", copies, err)
	}
	var st unix.Stat_t
	check(t, unix.Stat(copies[0], &st))
	if got := st.Blocks * 512; got > 12*mib {
		t.Errorf("got a copy of %d bytes, want only 4 MiB of files and the metadata", got)
	}
}
