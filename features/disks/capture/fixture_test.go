package capture

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/features/disks/mapper"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

const mib = 1 << 20

func TestMain(m *testing.M) {
	RunFreezeProcessIfRequested()
	mountstest.Main(m)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fixture is a driver with the pool "p" on a scratch disk.
type fixture struct {
	*Driver
	t       *testing.T
	pool    *images.Pool
	poolDir string
	spare   int64
}

func newFixture(t *testing.T, poolFS string) *fixture {
	f := &fixture{t: t, poolDir: disktest.Disk(t, poolFS, 2048*mib)}
	log := slog.New(slog.DiscardHandler)
	f.pool = images.New(images.Config{Name: "p", Dir: f.poolDir, Log: log, Known: func(string) error { return nil }, Spare: func(int64) int64 { return f.spare }})
	f.Driver = &Driver{pools: map[string]disks.Backend{"p": f.pool}, dir: t.TempDir(), log: log}
	t.Cleanup(func() {
		for _, pattern := range []string{f.poolDir + "/.new-*", f.dir + "/*.json", f.mountPoint("*")} {
			if left, _ := filepath.Glob(pattern); len(left) > 0 {
				t.Errorf("got leftovers %v, want none", left)
			}
		}
	})
	return f
}

// poolMethod returns the method of a pool on poolFS, which depends on the kernel.
func poolMethod(poolFS string) sitebackup.Method {
	if poolFS == "ext4" && mapper.Available() != nil {
		return sitebackup.MethodCopy
	}
	return sitebackup.MethodSnapshot
}

// hideMapper makes a pool on ext4 copy its volumes, as on a kernel without the device mapper.
func hideMapper(t *testing.T) {
	if mapper.Available() == nil {
		check(t, unix.Mount("none", "/dev/mapper", "tmpfs", 0, ""))
		t.Cleanup(func() { check(t, unix.Unmount("/dev/mapper", 0)) })
	}
}

func (f *fixture) create(name, fsType string) {
	if fsType != "" {
		prerequisite.Programs(f.t, "mkfs."+fsType)
	}
	_, err := f.pool.Create(f.t.Context(), disks.VolumeSpec{Name: name, Size: 32 * mib, FSType: fsType})
	check(f.t, err)
	// The deletion fails if a lock, a mount or a freeze is left.
	f.t.Cleanup(func() { check(f.t, f.pool.Delete(context.Background(), name)) })
}

// use opens a volume as a pod would, and returns its directory or device.
func (f *fixture) use(name, fsType string) string {
	device, err := f.pool.Open(f.t.Context(), name)
	check(f.t, err)
	f.t.Cleanup(func() { device.Close() })
	if fsType == "" {
		return device.Name()
	}
	dir := f.t.TempDir()
	check(f.t, unix.Mount(device.Name(), dir, fsType, 0, filesystem.Options(fsType)))
	f.t.Cleanup(func() { check(f.t, unix.Unmount(dir, 0)) })
	return dir
}

func (f *fixture) createAndUse(name, fsType string) string {
	f.create(name, fsType)
	return f.use(name, fsType)
}

func request(names ...string) sitebackup.CaptureRequest {
	req := sitebackup.CaptureRequest{FreezeTimeout: time.Minute}
	for _, name := range names {
		req.Volumes = append(req.Volumes, sitebackup.CaptureVolume{Handle: "p/" + name})
	}
	return req
}

func (f *fixture) mustCapture(req sitebackup.CaptureRequest) sitebackup.Capture {
	f.t.Helper()
	c, err := f.Capture(f.t.Context(), req)
	check(f.t, err)
	f.t.Cleanup(func() { check(f.t, c.Release(f.t.Context())) })
	return c
}

// dataFile returns the file in which the tests keep a volume's data.
func dataFile(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return filepath.Join(path, "data")
	}
	return path
}

func writeData(path, data string) error { return os.WriteFile(dataFile(path), []byte(data), 0o600) }

func readData(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(dataFile(path))
	if !os.IsNotExist(err) {
		check(t, err)
	}
	return unix.ByteSliceToString(b)
}

func wantData(t *testing.T, path, want string) {
	t.Helper()
	if got := readData(t, path); got != want {
		t.Errorf("%s: got %q, want %q", path, got, want)
	}
}
