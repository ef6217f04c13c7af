package images

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
)

// fillDisk takes all free blocks of a file system, as a runaway log would.
func fillDisk(t *testing.T, dir string) (free func()) {
	t.Helper()
	f := must[*os.File](t)(os.Create(filepath.Join(dir, "filler")))
	var size int64
	for step := int64(64 * mib); step >= 4096; {
		if err := unix.Fallocate(int(f.Fd()), 0, size, step); err == nil {
			size += step
		} else if errors.Is(err, unix.ENOSPC) {
			step /= 2
		} else {
			t.Fatal(err)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Truncate(f.Name(), 0); err != nil {
			t.Fatal(err)
		}
		syncDisk(t, dir)
	}
}

func syncDisk(t *testing.T, dir string) {
	t.Helper()
	d := must[*os.File](t)(os.Open(dir))
	if err := errors.Join(unix.Syncfs(int(d.Fd())), d.Close()); err != nil {
		t.Fatal(err)
	}
}

// overwriteFile writes 16 MiB of one byte to the start of a file, and flushes them.
func overwriteFile(path string, b byte) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(bytes.Repeat([]byte{b}, 16*mib))
	return errors.Join(err, f.Sync(), f.Close())
}

// waitForUnshare waits until the snapshot is no longer being rewritten.
func waitForUnshare(t *testing.T, p *Pool, snapshot string) {
	t.Helper()
	retryAborted[disks.Snapshot](t)(func() (disks.Snapshot, error) {
		if _, running := p.snapshotUnsharer.pendingSnapshots.Load(snapshot); running {
			return disks.Snapshot{}, disks.Errorf(disks.Aborted, "still running")
		}
		return p.Snapshot(snapshot)
	})
}

func TestCopy_VolumesStayWritableOnAFullDisk(t *testing.T) {
	for _, host := range []string{"xfs", "btrfs"} {
		t.Run(host, func(t *testing.T) {
			disk := disktest.Disk(t, host, 500*mib)
			p := newPool(t, disk)
			must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 40 * mib, FSType: "ext4"}))
			source, _ := mountVolume(t, p, "v")
			if err := overwriteFile(filepath.Join(source, "f"), 1); err != nil {
				t.Fatal(err)
			}
			must[disks.Snapshot](t)(p.Snap(t.Context(), "s", "v"))
			waitForUnshare(t, p, "s")
			copyOf := func(name string, from disks.Source) string {
				retryAborted[disks.Volume](t)(func() (disks.Volume, error) {
					return p.Create(t.Context(), disks.VolumeSpec{Name: name, FSType: "ext4", From: from})
				})
				dir, _ := mountVolume(t, p, name)
				return dir
			}
			clone := copyOf("clone", disks.Source{Volume: "v"})
			syncDisk(t, disk)
			free := fillDisk(t, disk)
			for name, dir := range map[string]string{"source": source, "clone": clone} {
				if err := overwriteFile(filepath.Join(dir, "f"), 2); err != nil {
					t.Errorf("overwrite a file in the %s: got %v, want success", name, err)
				}
			}
			free()
			got := must[[]byte](t)(os.ReadFile(filepath.Join(copyOf("restored", disks.Source{Snapshot: "s"}), "f")))
			if !bytes.Equal(got, bytes.Repeat([]byte{1}, 16*mib)) {
				t.Error("the snapshot does not have what the volume had when it was taken")
			}
		})
	}
}

// Earlier versions left snapshots sharing the blocks of their source.
func TestMaintenance_UnsharesExistingSnapshots(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "xfs", 400*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	source, snapshot := p.path("volumes", "v", "disk"), p.path("snapshots", "s", "disk")
	if err := errors.Join(overwriteFile(source, 1), os.Mkdir(filepath.Dir(snapshot), 0o700),
		os.WriteFile(p.path("snapshots", "s", "volume.json"), []byte(`{"format":1,"from":{"volume":"v"},"created":"2026-01-01T00:00:00Z"}`), 0o600)); err != nil {
		t.Fatal(err)
	}
	cloneFile(t, source, snapshot)
	if err := p.Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	waitForUnshare(t, p, "s")
	fillDisk(t, p.cfg.Dir)
	if err := overwriteFile(source, 2); err != nil {
		t.Errorf("overwrite the volume on a full disk: got %v, want success", err)
	}
}

func TestPool_ReportsLostReservationOnAFullDisk(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "ext4", 64*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	f := must[*os.File](t)(os.OpenFile(p.path("volumes", "v", "disk"), os.O_RDWR, 0))
	if err := errors.Join(unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, 8*mib), f.Close()); err != nil { // as fstrim does
		t.Fatal(err)
	}
	if got := p.Pool(t.Context()).Message; got != "" {
		t.Errorf("with free space: got the problem %q, want none", got)
	}
	free := fillDisk(t, p.cfg.Dir)
	if got := p.Pool(t.Context()); !strings.Contains(got.Message, "lack 8 MiB of their reserved blocks") || got.Method != disks.Image {
		t.Errorf("on a full disk: got %+v, want a working pool that reports the missing blocks", got)
	}
	free()
	if got := p.Pool(t.Context()).Message; got != "" {
		t.Errorf("after space was freed: got the problem %q, want none", got)
	}
}

func TestOvercommit_SparseVolumesUpToTheRatio(t *testing.T) {
	disk := disktest.Disk(t, "ext4", 256*mib)
	reserving := newPool(t, disk)
	must[disks.Volume](t)(reserving.Create(t.Context(), disks.VolumeSpec{Name: "old", Size: 32 * mib}))
	if _, err := reserving.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 500 * mib}); disks.CodeOf(err) != disks.ResourceExhausted || !strings.Contains(err.Error(), "overcommitRatio") {
		t.Fatalf("by default: got %v, want a refusal that names overcommitRatio", err)
	}
	p := newPool(t, disk)
	p.cfg.OvercommitRatio = 10
	before := usedBytes(t, disk)
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 500 * mib, FSType: "ext4"}))
	must[disks.Volume](t)(p.Grow(t.Context(), "v", 600*mib, 0))
	retryAborted[disks.Snapshot](t)(func() (disks.Snapshot, error) { return p.Snap(t.Context(), "s", "v") })
	if _, err := p.Create(t.Context(), disks.VolumeSpec{Name: "beyond", Size: 1000 * mib}); disks.CodeOf(err) != disks.ResourceExhausted {
		t.Errorf("beyond the ratio: got %v, want a refusal", err)
	}
	for _, p := range []*Pool{p, reserving} { // also after the option was removed again
		if err := p.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := usedBytes(t, disk) - before; got > 32*mib {
			t.Errorf("the sparse files take %d MiB, want only what mkfs wrote", got/mib)
		}
		if got, err := p.Reserved(); err != nil || got.Bytes != 32*mib {
			t.Errorf("got %d bytes reserved and %v, want the older volume's 32 MiB", got.Bytes, err)
		}
	}
	if got := p.Pool(t.Context()).Message; got != "" {
		t.Errorf("with free space: got the problem %q, want none", got)
	}
	fillDisk(t, disk)
	if got := p.Pool(t.Context()); got.Free != 0 || !strings.Contains(got.Message, "is overcommitted") {
		t.Errorf("on a full disk: got %+v, want nothing free and a problem", got)
	}
}

// cloneFile makes a file that shares all blocks of another one.
func cloneFile(t *testing.T, from, to string) {
	t.Helper()
	src, dst := must[*os.File](t)(os.Open(from)), must[*os.File](t)(os.Create(to))
	if err := errors.Join(unix.IoctlFileClone(int(dst.Fd()), int(src.Fd())), src.Close(), dst.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestMaintenance_UnsharesOnceAndOnlyWithFreeSpace(t *testing.T) {
	disk := disktest.Disk(t, "xfs", 400*mib)
	p := newPool(t, disk)
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib}))
	source, snapshot := p.path("volumes", "v", "disk"), p.path("snapshots", "s", "disk")
	if err := errors.Join(overwriteFile(source, 1), os.Mkdir(filepath.Dir(snapshot), 0o700),
		writeMeta(filepath.Dir(snapshot), imageMetadata{Format: formatVersion, From: disks.Source{Volume: "v"}})); err != nil {
		t.Fatal(err)
	}
	cloneFile(t, source, snapshot)
	expectShared := func(when string, want int64) {
		t.Helper()
		if err := p.Keep(t.Context()); err != nil {
			t.Fatal(err)
		}
		waitForUnshare(t, p, "s")
		if got := must[int64](t)(sharedBytes(snapshot)); got != want {
			t.Errorf("%s: got %d shared bytes, want %d", when, got, want)
		}
	}
	st := must[unix.Statfs_t](t)(p.statfs())
	p.cfg.Spare = func(int64) int64 { return int64(st.Bavail)*st.Bsize - 8*mib }
	expectShared("when the copy would take the host's space", 16*mib)
	p.cfg.Spare = func(int64) int64 { return 0 }
	expectShared("with enough space", 0)
	cloneFile(t, snapshot, filepath.Join(disk, "backup")) // as a btrfs snapshot of the host's file system does
	expectShared("after a snapshot of the host", 16*mib)
}
