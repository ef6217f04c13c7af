package images

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

func TestMain(m *testing.M) { mountstest.Main(m) }

const mib = 1 << 20

func newPool(t *testing.T, dir string) *Pool {
	t.Helper()
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "mkfs.ext4")
	return New(Config{Name: "default", Dir: dir, MakeDir: true, Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 }, Log: slog.New(slog.DiscardHandler)})
}

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// retryAborted repeats a call while it fails with Aborted.
func retryAborted[T any](t *testing.T) func(func() (T, error)) T {
	return func(call func() (T, error)) T {
		t.Helper()
		for {
			if v, err := call(); disks.CodeOf(err) != disks.Aborted || t.Context().Err() != nil {
				return must[T](t)(v, err)
			}
		}
	}
}

// mountVolume mounts a volume and returns the mount point and a function that unmounts it.
func mountVolume(t *testing.T, p *Pool, name string) (dir string, unmount func()) {
	t.Helper()
	v := must[disks.Volume](t)(p.Volume(name))
	d := must[disks.Device](t)(p.Open(t.Context(), name))
	defer d.Close()
	dir = t.TempDir()
	if err := must[filesystem.State](t)(filesystem.ReadState(d)).Repair(t.Context(), d.Name(), v.Size); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(d.Name(), dir, v.FSType, 0, filesystem.Options(v.FSType)); err != nil {
		t.Fatal(err)
	}
	gone := false
	unmount = func() {
		if !gone {
			gone = true
			if err := unix.Unmount(dir, 0); err != nil {
				t.Error(err)
			}
		}
	}
	t.Cleanup(unmount)
	return dir, unmount
}

func usedBytes(t *testing.T, dir string) int64 {
	t.Helper()
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		t.Fatal(err)
	}
	return int64(st.Blocks-st.Bavail) * st.Bsize
}

func TestVolume_RealSizeAndOnlineExpansion(t *testing.T) {
	prerequisite.Programs(t, "mkfs.xfs", "mkfs.btrfs")
	for _, fs := range disks.FileSystems {
		t.Run(fs, func(t *testing.T) {
			size := max(filesystem.Smallest(fs), 64*mib)
			p := newPool(t, disktest.Disk(t, "ext4", 3*size)) // the QEMU guest has only tmpfs, which pools reject
			v := must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: size, FSType: fs}))
			if v.Size != size {
				t.Fatalf("got %d bytes, want %d", v.Size, size)
			}
			dir, unmount := mountVolume(t, p, "v")
			fill := func(name string) (n int64) {
				f := must[*os.File](t)(os.Create(filepath.Join(dir, name)))
				defer f.Close()
				for {
					err := unix.Fallocate(int(f.Fd()), 0, n, 4*mib)
					if errors.Is(err, unix.ENOSPC) {
						return n
					}
					if err != nil {
						t.Fatal(err)
					}
					n += 4 * mib
				}
			}
			if n := fill("a"); n > size || n < size/4 {
				t.Fatalf("allocated %d MiB, want between a quarter and all of %d MiB", n/mib, size/mib)
			}
			v = must[disks.Volume](t)(p.Grow(t.Context(), "v", 2*size, 0))
			if v.Size != 2*size {
				t.Fatalf("got %d bytes after Grow, want %d", v.Size, 2*size)
			}
			grow := func() error {
				d := must[disks.Device](t)(p.Open(t.Context(), "v"))
				defer d.Close()
				return filesystem.Grow(fs, dir, d, v.Size)
			}
			if err := filesystem.CanGrow(fs); err != nil { // in a container without CAP_SYS_RESOURCE
				if got := grow(); disks.CodeOf(got) != disks.FailedPrecondition {
					t.Fatal(got)
				}
				unmount()
				dir, _ = mountVolume(t, p, "v")
			}
			for range 2 {
				if err := grow(); err != nil {
					t.Fatal(err)
				}
			}
			if n := fill("b"); n < size*3/4 {
				t.Fatalf("allocated %d MiB more, want at least three quarters of the added %d MiB", n/mib, size/mib)
			}
		})
	}
}

func TestCreateAndDelete_Idempotent(t *testing.T) {
	p := newPool(t, t.TempDir())
	w := disks.VolumeSpec{Name: "v", Size: 16 * mib, FSType: "ext4"}
	a := must[disks.Volume](t)(p.Create(t.Context(), w))
	if b := must[disks.Volume](t)(p.Create(t.Context(), w)); a != b {
		t.Fatalf("got %+v and then %+v, want the same volume", a, b)
	}
	for _, other := range []disks.VolumeSpec{{Name: "v", Size: 32 * mib, FSType: "ext4"}, {Name: "v", Size: mib, Limit: 8 * mib, FSType: "ext4"}, {Name: "v", Size: 16 * mib}} {
		if _, err := p.Create(t.Context(), other); disks.CodeOf(err) != disks.AlreadyExists {
			t.Errorf("%+v: got %v, want AlreadyExists", other, err)
		}
	}
	for range 2 {
		if err := p.Delete(t.Context(), "v"); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := p.Volume("v"); disks.CodeOf(err) != disks.NotFound {
		t.Fatal(err)
	}
}

// Other users of the host's disk need free space too.
func TestCreate_RespectsHostReserve(t *testing.T) {
	dir := disktest.Disk(t, "ext4", 256*mib)
	p := newPool(t, dir)
	p.cfg.Spare = func(size int64) int64 { return 64 * mib }
	before := p.Pool(t.Context())
	if before.Free > 192*mib || before.Free < 150*mib || before.Largest != before.Free || before.Message != "" {
		t.Fatalf("got %+v, want a healthy pool with 150 to 192 MiB free", before)
	}
	var wg sync.WaitGroup
	errs := make([]error, 10)
	for i := range errs { // at most 9 fit
		wg.Go(func() { _, errs[i] = p.Create(t.Context(), disks.VolumeSpec{Name: fmt.Sprint("v", i), Size: 20 * mib}) })
	}
	wg.Wait()
	made := 0
	for _, err := range errs {
		if err == nil {
			made++
		} else if disks.CodeOf(err) != disks.ResourceExhausted || !strings.Contains(err.Error(), "left, but 20 MiB were requested") {
			t.Error(err)
		}
	}
	after := p.Pool(t.Context())
	if made != int(before.Free/(20*mib)) || after.Free >= 20*mib || after.Volumes != made || after.Capacity > before.Capacity+mib {
		t.Fatalf("got %d volumes and %+v, want as many as fit into the pool", made, after)
	}
	if _, err := p.Grow(t.Context(), must[[]disks.Volume](t)(p.Volumes())[0].Name, 60*mib, 0); disks.CodeOf(err) != disks.ResourceExhausted {
		t.Fatal(err)
	}
	if n := usedBytes(t, dir); n > (256-64)*mib {
		t.Fatalf("got %d MiB used on the disk, want at most 192", n/mib)
	}
}

// Blocks that are discarded or zeroed in a volume must be reserved again, before another user fills the disk.
func TestMaintenance_ReservesDiscardedBlocks(t *testing.T) {
	p := newPool(t, t.TempDir())
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 64 * mib, FSType: "ext4"}))
	dir, unmount := mountVolume(t, p, "v")
	if err := os.WriteFile(filepath.Join(dir, "f"), bytes.Repeat([]byte{1}, 32*mib), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "f")); err != nil {
		t.Fatal(err)
	}
	d := must[*os.File](t)(os.Open(dir))
	// make suite NAME=unit runs this step on a loop device over a file in the temporary directory. That supports discard
	// wherever the directory's file system can punch holes, as ext4 in CI does.
	t.Run("trim", func(t *testing.T) {
		if err := trim(d); errors.Is(err, unix.EOPNOTSUPP) {
			t.Skipf("the volume's device does not support discard, so only the punched hole is tested: %v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	})
	d.Close()
	unmount()
	allocated := func() int64 {
		var st unix.Stat_t
		if err := unix.Stat(p.path("volumes", "v", "disk"), &st); err != nil {
			t.Fatal(err)
		}
		return st.Blocks * 512
	}
	f := must[*os.File](t)(os.OpenFile(p.path("volumes", "v", "disk"), os.O_RDWR, 0))
	defer f.Close()
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 8*mib, 8*mib); err != nil {
		t.Fatal(err)
	}
	if err := p.Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n := allocated(); n < 64*mib {
		t.Errorf("got %d MiB allocated, want 64", n/mib)
	}
}

// The directory may have had a volumes subdirectory before it became a pool.
func TestMaintenance_LeavesForeignFilesSparse(t *testing.T) {
	p := newPool(t, t.TempDir())
	if err := os.MkdirAll(p.path("volumes", "machine"), 0o700); err != nil {
		t.Fatal(err)
	}
	f := must[*os.File](t)(os.Create(p.path("volumes", "machine", "disk")))
	defer f.Close()
	if err := f.Truncate(64 * mib); err != nil {
		t.Fatal(err)
	}
	if err := p.Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Blocks*512 >= mib {
		t.Errorf("got %d allocated bytes, %v, want the file to stay sparse", st.Blocks*512, err)
	}
}

func TestDelete_RejectsVolumeInUse(t *testing.T) {
	p := newPool(t, t.TempDir())
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", FSType: "ext4"}))
	_, unmount := mountVolume(t, p, "v")
	device := must[disks.Device](t)(p.Inspect("v"))
	noError(t, device.Close())
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := p.Delete(ctx, "v"); disks.CodeOf(err) != disks.FailedPrecondition || !strings.Contains(err.Error(), device.Name()+" is mounted") {
		t.Fatal(err)
	}
	unmount()
	if err := p.Delete(t.Context(), "v"); err != nil {
		t.Fatal(err)
	}
}

// A crash can happen between any two steps. Keep must remove the temporary files and nothing else.
func TestMaintenance_RemovesOnlyTemporaryFiles(t *testing.T) {
	dir := t.TempDir()
	p := newPool(t, dir)
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v"}))
	for _, d := range []string{".new-1", ".gone-2"} {
		if err := os.Mkdir(filepath.Join(dir, d), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, f := range []string{".new-1/disk", ".new-1/.volume.json.77", ".gone-2/disk", ".gone-2/volume.json", ".new-try-3", "letter.txt"} {
		if err := os.WriteFile(filepath.Join(dir, f), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := newPool(t, dir).Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	entries := must[[]os.DirEntry](t)(os.ReadDir(dir))
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if got := strings.Join(names, " "); got != "letter.txt pool.json snapshots trash volumes" {
		t.Fatal(got)
	}
	must[disks.Volume](t)(p.Volume("v"))
}

func TestMaintenance_KeepsCreationInProgress(t *testing.T) {
	dir := t.TempDir()
	p := newPool(t, dir)
	lock := must[dirLock](t)(p.lockDir())
	if err := os.Mkdir(filepath.Join(dir, ".new-1"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := newPool(t, dir).Keep(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".new-1")); err != nil {
		t.Fatal(err)
	}
	lock.unlock()
}

// An empty directory may be the mount point of a disk that is not mounted.
func TestPool_DiskNotMounted(t *testing.T) {
	prerequisite.LoopDevices(t)
	dir := filepath.Join(t.TempDir(), "data")
	p := newPool(t, dir)
	p.cfg.MakeDir = false
	if m := p.Pool(t.Context()); m.Method != disks.None || !strings.Contains(m.Message, "mount its disk") {
		t.Fatalf("got %+v, want an unavailable pool with advice to mount its disk", m)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	id := ""
	p.cfg.Known = func(got string) error {
		if id != "" && got != id {
			return errors.New("another disk")
		}
		if got != "" {
			id = got
		}
		return nil
	}
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v"}))
	if err := os.Rename(dir, dir+".off"); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := p.Delete(t.Context(), "v"); disks.CodeOf(err) != disks.FailedPrecondition {
		t.Fatalf("Delete without the disk: got %v, want FailedPrecondition", err)
	}
	if left := must[[]os.DirEntry](t)(os.ReadDir(dir)); len(left) > 0 {
		t.Fatalf("got %v in the mount point, want it empty", left)
	}
	if err := errors.Join(os.Remove(dir), os.Rename(dir+".off", dir)); err != nil {
		t.Fatal(err)
	}
	must[disks.Volume](t)(p.Volume("v"))
}

// An operator may move the state directory while pods run, although the manual forbids it.
func TestOpen_RejectsImageMovedWhileMounted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "disks")
	must[disks.Volume](t)(newPool(t, dir).Create(t.Context(), disks.VolumeSpec{Name: "moved", FSType: "ext4"}))
	_, unmount := mountVolume(t, newPool(t, dir), "moved")
	if err := os.CopyFS(dir+".new", os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.RemoveAll(dir), os.Symlink(dir+".new", dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := newPool(t, dir).Open(t.Context(), "moved"); disks.CodeOf(err) != disks.FailedPrecondition || !strings.Contains(err.Error(), "moved or deleted") {
		t.Fatal(err)
	}
	unmount()
	mountVolume(t, newPool(t, dir), "moved")
}

func TestSnapshotsAndClones(t *testing.T) {
	prerequisite.Programs(t, "mkfs.xfs", "mkfs.btrfs")
	for _, host := range []string{"ext4", "xfs", "btrfs"} {
		for _, fs := range disks.FileSystems {
			t.Run(fs+" on "+host, func(t *testing.T) {
				p := newPool(t, disktest.Disk(t, host, 2500*mib))
				must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", FSType: fs}))
				dir, unmount := mountVolume(t, p, "v")
				write := func(s string) {
					t.Helper()
					if err := os.WriteFile(filepath.Join(dir, "f"), []byte(s), 0o600); err != nil {
						t.Fatal(err)
					}
				}
				write("one")
				if host == "ext4" {
					if _, err := p.Snap(t.Context(), "s", "v"); disks.CodeOf(err) != disks.FailedPrecondition || !strings.Contains(err.Error(), "reflink") {
						t.Fatalf("snapshot of a mounted volume: got %v, want FailedPrecondition that mentions reflink", err)
					}
					unmount()
				}
				before := p.Pool(t.Context())
				snap := func() disks.Snapshot {
					return retryAborted[disks.Snapshot](t)(func() (disks.Snapshot, error) { return p.Snap(t.Context(), "s", "v") })
				}
				s := snap()
				if again := snap(); again != s || s.Volume != "v" {
					t.Fatalf("got %+v and then %+v, want the same snapshot of v", s, again)
				}
				// The snapshot must reserve its size, so that the whole volume can still be overwritten.
				if after := p.Pool(t.Context()); before.Free-after.Free < s.Size*9/10 {
					t.Errorf("a snapshot of %d MiB reserved %d MiB, want at least 90%%", s.Size/mib, (before.Free-after.Free)/mib)
				}
				if host != "ext4" {
					write("two")
				}
				big := s.Size + 64*mib
				retryAborted[disks.Volume](t)(func() (disks.Volume, error) {
					return p.Create(t.Context(), disks.VolumeSpec{Name: "copy", Size: big, FSType: fs, From: disks.Source{Snapshot: "s"}})
				})
				if err := p.Unsnap(t.Context(), "s"); err != nil {
					t.Fatal(err)
				}
				copied, unmountCopy := mountVolume(t, p, "copy") // while its source may still be mounted
				if b := must[[]byte](t)(os.ReadFile(filepath.Join(copied, "f"))); string(b) != "one" {
					t.Fatalf("got %q, want the content at the time of the snapshot", b)
				}
				d := must[disks.Device](t)(p.Open(t.Context(), "copy"))
				if err := errors.Join(filesystem.Grow(fs, copied, d, big), d.Close()); err != nil {
					t.Fatal(err)
				}
				unmountCopy()
				unmount()
				for _, v := range []string{"v", "copy"} {
					if err := p.Delete(t.Context(), v); err != nil {
						t.Fatal(err)
					}
				}
			})
		}
	}
}
