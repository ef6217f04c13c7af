package freeze

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/mounts/mountstest"
)

const parentArgument = "test-parent"

func TestMain(m *testing.M) {
	RunIfRequested()
	if len(os.Args) == 5 && os.Args[1] == parentArgument {
		fmt.Println(runParent(os.Args[2], os.Args[3], os.Args[4]))
		return
	}
	mountstest.Main(m)
}

// runParent stands for noded. It prints the ID of its freeze process, and holds the freeze for as long as it may.
func runParent(dir, device, timeout string) error {
	number, _ := strconv.ParseUint(device, 10, 64)
	limit, _ := time.ParseDuration(timeout)
	p, err := Start(context.Background(), dir, []*blockdev.Root{{File: os.NewFile(3, "volume"), Device: number}}, false, slog.Default())
	if err != nil {
		return err
	}
	return p.During(context.Background(), nil, limit, func(ctx context.Context) error {
		fmt.Println(p.process.Pid)
		<-ctx.Done()
		return nil
	})
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// scratchRoot opens a new file system. The device number is that of its loop device, so Verify rules out the host's disk.
func scratchRoot(t *testing.T, fsType string) *blockdev.Root {
	dir, err := filepath.EvalSymlinks(disktest.Disk(t, fsType, 256<<20))
	check(t, err)
	mounts, err := mountinfo.GetMounts(mountinfo.SingleEntryFilter(dir))
	if err != nil || len(mounts) != 1 || !strings.HasPrefix(mounts[0].Source, "/dev/loop") {
		t.Fatalf("got the mounts %v, %v, want one of a loop device", mounts, err)
	}
	var st syscall.Stat_t
	check(t, syscall.Stat(mounts[0].Source, &st))
	root, err := blockdev.OpenRoot(st.Rdev)
	if root == nil {
		t.Fatalf("cannot open %s: %v", dir, err)
	}
	t.Cleanup(func() {
		if frozen, err := root.Thaw(); frozen || err != nil {
			t.Errorf("at the end: got frozen=%v, %v, want a thawed file system", frozen, err)
		}
		root.Close()
		// An orphaned freeze process may not have closed its descriptor yet, so the disk's cleanup gets another mount.
		check(t, errors.Join(syscall.Unmount(dir, syscall.MNT_DETACH), syscall.Mount("none", dir, "tmpfs", 0, "")))
	})
	return root
}

func startProcess(t *testing.T, roots ...*blockdev.Root) *Process {
	p, err := Start(t.Context(), t.TempDir(), roots, false, slog.Default())
	check(t, err)
	t.Cleanup(func() { check(t, p.Close()) })
	return p
}

func wantFrozen(t *testing.T, root *blockdev.Root) {
	t.Helper()
	if err := root.Freeze(); !errors.Is(err, syscall.EBUSY) {
		t.Fatalf("got %v, want the file system frozen already", err)
	}
}

func waitUntilWritable(t *testing.T, root *blockdev.Root) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- os.WriteFile(filepath.Join(root.Name(), "file"), nil, 0o600) }()
	select {
	case err := <-done:
		check(t, err)
	case <-time.After(20 * time.Second):
		t.Fatal("the file system is still frozen")
	}
}

func noWork(context.Context) error { return nil }

func TestDuring_ThawsAfterProcessFailures(t *testing.T) {
	for name, timeout := range map[string]string{"parent killed": "1m", "parent stopped": "3s", "child killed": "1m", "both killed": "1m"} {
		t.Run(name, func(t *testing.T) {
			root, dir := scratchRoot(t, "ext4"), t.TempDir()
			parent := exec.Command("/proc/self/exe", parentArgument, dir, strconv.FormatUint(root.Device, 10), timeout)
			parent.ExtraFiles = []*os.File{root.File}
			out, err := parent.StdoutPipe()
			check(t, err)
			check(t, parent.Start())
			killParent := func() { _ = parent.Process.Kill(); _ = parent.Wait() }
			defer killParent()
			var child int
			if _, err := fmt.Fscan(out, &child); err != nil || child <= 1 {
				t.Fatalf("got %d, %v, want a process ID", child, err)
			}
			wantFrozen(t, root)
			switch name {
			case "parent killed":
				killParent()
			case "parent stopped":
				check(t, parent.Process.Signal(syscall.SIGSTOP))
			case "child killed":
				check(t, syscall.Kill(child, syscall.SIGKILL))
			case "both killed":
				check(t, parent.Process.Signal(syscall.SIGSTOP))
				_, err := syscall.Wait4(parent.Process.Pid, nil, syscall.WUNTRACED, nil)
				check(t, errors.Join(err, syscall.Kill(child, syscall.SIGKILL)))
				killParent()
				wantFrozen(t, root)
				check(t, Recover(dir))
			}
			waitUntilWritable(t, root)
		})
	}
}

func TestDuring_RejectsWorkThatOutlastsTheFreeze(t *testing.T) {
	root := scratchRoot(t, "ext4")
	err := startProcess(t, root).During(t.Context(), nil, 300*time.Millisecond, func(context.Context) error { waitUntilWritable(t, root); return nil })
	if !errors.Is(err, ErrTimeout) {
		t.Errorf("got %v, want %v", err, ErrTimeout)
	}
	err = startProcess(t, root).During(t.Context(), nil, time.Minute, func(context.Context) error { _, err := root.Thaw(); return err })
	if err == nil || err.Error() != errThawedEarly.Error() {
		t.Errorf("got %v, want %v", err, errThawedEarly)
	}
}

func TestDuring_LeavesHookFreezeUntilTimeout(t *testing.T) {
	root := scratchRoot(t, "ext4")
	check(t, root.Freeze())
	check(t, startProcess(t, root).During(t.Context(), nil, 2*time.Second, noWork))
	wantFrozen(t, root)
	waitUntilWritable(t, root)
}

func TestProcess_ThawsHookFreezeIfTheParentEndsBeforeTheCapture(t *testing.T) {
	root := scratchRoot(t, "ext4")
	p := startProcess(t, root)
	check(t, root.Freeze())
	check(t, p.stdin.Close()) // This is all that the process sees of its parent's death.
	<-p.exited
	if frozen, err := root.Thaw(); frozen || err != nil {
		t.Errorf("got frozen=%v, %v, want a thawed file system", frozen, err)
	}
}

func TestDuring_RefusesAnotherFileSystem(t *testing.T) {
	for _, fsType := range []string{"ext4", "btrfs"} {
		volume, other := scratchRoot(t, fsType), scratchRoot(t, fsType)
		err := startProcess(t, &blockdev.Root{File: other.File, Device: volume.Device}).During(t.Context(), nil, time.Minute, noWork)
		if err == nil || !strings.Contains(err.Error(), "not on the volume's device") {
			t.Errorf("%s: got %v, want a refusal", fsType, err)
		}
	}
}

func newCgroup(t *testing.T, parent string) cgroup {
	dir, err := os.MkdirTemp(parent, "test-pod")
	if err != nil {
		prerequisite.Missing(t, "cannot create a cgroup: %v", err)
	}
	t.Cleanup(func() { check(t, os.Remove(dir)) })
	return cgroup(dir)
}

func TestDuring_PausesContainersAndKeepsFencing(t *testing.T) {
	prerequisite.Root(t)
	hierarchies, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return !strings.HasPrefix(m.Mountpoint, cgroupRoot) || m.FSType != "cgroup2" && !strings.Contains(m.VFSOptions, "freezer"), false
	})
	if len(hierarchies) == 0 {
		prerequisite.Missing(t, "no cgroup freezer is mounted: %v", err)
	}
	for _, hierarchy := range hierarchies {
		t.Run(hierarchy.FSType, func(t *testing.T) {
			pod := newCgroup(t, hierarchy.Mountpoint)
			container, pods := newCgroup(t, string(pod)), []string{string(pod)}
			sleep := exec.Command("sleep", "60")
			check(t, sleep.Start())
			defer func() { _ = errors.Join(pod.thaw(), container.thaw(), sleep.Process.Kill(), sleep.Wait()) }()
			check(t, os.WriteFile(string(container)+"/cgroup.procs", []byte(strconv.Itoa(sleep.Process.Pid)), 0))
			wantStopped := func(when string, want bool) {
				if got := container.read("freezer.state") == "FROZEN" || strings.Contains(container.read("cgroup.events"), "frozen 1"); got != want {
					t.Errorf("%s: got stopped=%v, want %v", when, got, want)
				}
			}
			check(t, startProcess(t).During(t.Context(), pods, time.Minute, func(context.Context) error {
				wantStopped("during the work", true)
				return pod.freeze() // as the fencing agent does
			}))
			wantStopped("while fenced", true)
			check(t, pod.thaw())
			wantStopped("at the end", false)

			// The jobs of a pod's local and Ceph volumes run together, and the first to finish would resume it under the other.
			second := startProcess(t)
			check(t, startProcess(t).During(t.Context(), pods, time.Minute, func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				if err := second.During(ctx, pods, time.Minute, noWork); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v for a second pause, want it to wait for the first", err)
				}
				return nil
			}))

			err := startProcess(t).During(t.Context(), pods, time.Minute, func(context.Context) error { newCgroup(t, string(pod)); return nil })
			if err == nil || !strings.Contains(err.Error(), "a container started") {
				t.Errorf("got %v, want the new container noticed", err)
			}
		})
	}
}
