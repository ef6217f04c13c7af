package snapshots

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/capture"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const (
	mib = 1 << 20
	// roleEnv makes the test program act as another process of the node.
	roleEnv = "TRIPOD_TEST_ROLE"
	// patience is long, because an emulated CPU on a busy machine is slow.
	patience = 3 * time.Minute
)

func TestMain(m *testing.M) {
	capture.RunFreezeProcessIfRequested()
	if os.Getenv("TRIPOD_GUEST") == "" {
		return // These tests need the device mapper, and cut the power of the machine that they run on.
	}
	var err error
	switch os.Getenv(roleEnv) {
	case "backup":
		err = runBackup(os.Args[1])
	case "writer":
		err = runWriter(os.Args[1:])
	default:
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func child(role string, args ...string) *exec.Cmd {
	cmd := exec.Command("/proc/self/exe", args...)
	cmd.Env, cmd.Stderr = append(os.Environ(), roleEnv+"="+role), os.Stderr
	return cmd
}

// reporter is a test, or one run of a property.
type reporter interface {
	Helper()
	Fatal(...any)
	Fatalf(string, ...any)
}

func check(t reporter, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func run(t reporter, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// node is what noded has in memory: the pool "p" and the driver that captures its volumes.
type node struct {
	*capture.Driver
	pool     *images.Pool
	dir      string
	keptFree atomic.Int64
}

func startNode(dir string) *node {
	n, log := &node{dir: dir}, slog.Default()
	n.pool = images.New(images.Config{Name: "p", Dir: dir, Log: log, Known: func(string) error { return nil }, Spare: func(int64) int64 { return n.keptFree.Load() }})
	n.Driver = capture.New(map[string]disks.Backend{"p": n.pool}, log)
	return n
}

// newNode has a pool on a new ext4. At the end of the test, nothing may be left of its devices and snapshots.
func newNode(t *testing.T, poolBytes int64) *node {
	n := startNode(disktest.Disk(t, "ext4", poolBytes))
	t.Cleanup(func() { n.awaitDevices(t) })
	return n
}

// restart does what noded does when it starts.
func (n *node) restart(t *testing.T) *node {
	t.Helper()
	next := startNode(n.dir)
	check(t, next.Recover(t.Context()))
	check(t, next.pool.Keep(t.Context()))
	return next
}

// awaitDevices waits until the pool's devices are those of volumes with the given targets, and no store is left.
func (n *node) awaitDevices(t *testing.T, targets ...string) {
	t.Helper()
	poll.UntilNoError(t, patience, "only the volumes in use have devices", func() error {
		var got []string
		for line := range strings.Lines(run(t, "dmsetup", "table")) {
			if fields := strings.Fields(line); strings.HasPrefix(line, "tripod.") {
				got = append(got, strings.Join(fields[min(3, len(fields)):min(4, len(fields))], ""))
			}
		}
		files, _ := filepath.Glob("/sys/block/loop*/loop/backing_file")
		loops := 0
		for _, file := range files {
			if path, _ := os.ReadFile(file); strings.HasPrefix(string(path), n.dir+"/") {
				loops++
			}
		}
		stores, _ := filepath.Glob(n.dir + "/.new-*")
		if fmt.Sprint(got) != fmt.Sprint(targets) || loops != len(targets) || len(stores) > 0 {
			return fmt.Errorf("got the targets %q, %d loop devices and the stores %q, want the targets %q", got, loops, stores, targets)
		}
		return nil
	}, poll.Every(100*time.Millisecond))
}

func (n *node) create(t reporter, name, fsType string, size int64) {
	t.Helper()
	_, err := n.pool.Create(context.Background(), disks.VolumeSpec{Name: name, Size: size, FSType: fsType})
	check(t, err)
}

// staged is a volume that a pod uses.
type staged struct {
	node         *node
	name, device string
	dir          string // empty for a raw volume
}

// stage does what the CSI driver does, and keeps nothing open.
func (n *node) stage(t reporter, name string) staged {
	t.Helper()
	v, err := n.pool.Volume(name)
	check(t, err)
	device, err := n.pool.Open(context.Background(), name)
	check(t, err)
	defer device.Close()
	s := staged{node: n, name: name, device: device.Name()}
	if v.FSType == "" {
		check(t, device.Hold(true))
		return s
	}
	s.dir = "/run/pods/db/volumes/" + name
	check(t, os.MkdirAll(s.dir, 0o700))
	check(t, unix.Mount(s.device, s.dir, v.FSType, 0, filesystem.Options(v.FSType)))
	return s
}

func (s staged) unstage(t reporter) {
	t.Helper()
	check(t, s.node.pool.Release(context.Background(), s.name))
	if s.dir != "" {
		check(t, unix.Unmount(s.dir, 0))
	}
}

// data returns the file in which the tests keep the volume's data.
func (s staged) data() string {
	if s.dir == "" {
		return s.device
	}
	return s.dir + "/data"
}

func dataOf(view sitebackup.View) string {
	if view.Block {
		return view.Path
	}
	return view.Path + "/data"
}

func request(names ...string) sitebackup.CaptureRequest {
	req := sitebackup.CaptureRequest{FreezeTimeout: patience}
	for _, name := range names {
		req.Volumes = append(req.Volumes, sitebackup.CaptureVolume{Handle: "p/" + name})
	}
	return req
}

// snapshot captures volumes, and fails if any is copied.
func (n *node) snapshot(t reporter, req sitebackup.CaptureRequest) sitebackup.Capture {
	t.Helper()
	c, err := n.Capture(context.Background(), req)
	check(t, err)
	for _, view := range c.Views {
		if view.Method != sitebackup.MethodSnapshot {
			t.Fatal(errors.Join(fmt.Errorf("got the method %s, want a snapshot", view.Method), c.Release(context.Background())))
		}
	}
	return c
}

// release fails if a snapshot has become invalid.
func release(t reporter, c sitebackup.Capture) {
	t.Helper()
	var errs []error
	for _, view := range c.Views {
		errs = append(errs, view.Check(context.Background()))
	}
	check(t, errors.Join(append(errs, c.Release(context.Background()))...))
}

// writeAt writes to a file or device, and flushes it if sync is set.
func writeAt(path string, data []byte, offset int64, sync bool) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	if err == nil && sync {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// readStart reads the first bytes of a file or device from the disk.
func readStart(path string, length int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return nil, err
	}
	data := make([]byte, length)
	_, err = f.ReadAt(data, 0)
	return data, err
}
