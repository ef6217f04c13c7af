package snapshots

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/freezer"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
)

// killingDmsetup runs the real dmsetup, and then kills the caller if the number in the file beside it has reached zero.
const killingDmsetup = `#!/usr/sbin/busybox sh
/usr/sbin/dmsetup "$@" || exit
read calls <"$0.calls"
echo $((calls - 1)) >"$0.calls"
[ "$calls" != 1 ] || kill -KILL $PPID
`

// runBackup is a noded that backs the volume "v" up.
func runBackup(poolDir string) error {
	c, err := startNode(poolDir).Capture(context.Background(), request("v"))
	if err != nil {
		return err
	}
	return c.Release(context.Background())
}

// killBackup kills a backup after its step-th call of dmsetup. It returns false if the backup has fewer.
func killBackup(t *testing.T, n *node, step int) bool {
	t.Helper()
	dir := t.TempDir()
	check(t, errors.Join(os.WriteFile(dir+"/dmsetup", []byte(killingDmsetup), 0o700), os.WriteFile(dir+"/dmsetup.calls", fmt.Appendln(nil, step), 0o600)))
	cmd := child("backup", n.dir)
	cmd.Env = append(cmd.Env, "PATH="+dir+":"+os.Getenv("PATH"))
	err := cmd.Run()
	if err != nil && cmd.ProcessState.ExitCode() != -1 {
		t.Fatalf("step %d: %v", step, err)
	}
	return err != nil
}

func TestKill_AtEachStepOfABackup(t *testing.T) {
	for _, inUse := range []bool{true, false} {
		t.Run(fmt.Sprintf("inUse=%t", inUse), func(t *testing.T) {
			n := newNode(t, 200*mib)
			n.create(t, "v", "ext4", 16*mib)
			v := n.stage(t, "v")
			newLedger(t, v.data())
			var w *writer
			if inUse {
				w = startWriter(t, v.data())
			} else {
				v.unstage(t)
				n.awaitDevices(t)
			}
			step := 1
			for ; killBackup(t, n, step); step++ {
				if inUse {
					w.awaitProgress(t) // Neither a freeze nor a suspension waits for the next noded.
					n.restart(t).awaitDevices(t, "linear")
				} else {
					n.restart(t).awaitDevices(t)
				}
			}
			if step < 10 {
				t.Errorf("got %d steps, want the backup to take and remove a snapshot", step)
			}
			want := uint64(ringRecords - 1)
			if inUse {
				w.stop()
				want = w.acknowledged.Load()
				v.unstage(t)
			}
			n.awaitDevices(t)
			n.verify(t, "v", want)
		})
	}
}

// verify checks that an unused volume has its ledger up to a record, and that its file system has no errors.
func (n *node) verify(t *testing.T, name string, acknowledged uint64) {
	t.Helper()
	v := n.stage(t, name)
	if got := lastRecord(t, v.data()); got < acknowledged {
		t.Errorf("volume %s: got the records up to %d, want all up to %d", name, got, acknowledged)
	}
	v.unstage(t)
	n.awaitDevices(t)
	if v.dir != "" {
		run(t, "e2fsck", "-fn", filepath.Join(n.dir, "volumes", name, "disk"))
	}
}

// The test asks the launcher for a power cut in one phase after the other, and starts again after each. It needs the
// guest's -disk, and a guest of its own.
func TestPowerCut_DuringABackup(t *testing.T) {
	phases := []string{"prepared", "frozen", "uploading", "removing"}
	var next int
	var acknowledged uint64
	dir, table := filepath.Join(os.TempDir(), "power-cut"), randomBytes(7, 8*mib)
	check(t, os.MkdirAll(dir, 0o700))
	n := startNode(dir).restart(t)
	if note := os.Getenv("GUEST_POWER_CUT"); note == "" {
		n.create(t, "v", "ext4", 64*mib)
		v := n.stage(t, "v")
		newLedger(t, v.data())
		check(t, writeAt(v.dir+"/table", table, 0, true))
		v.unstage(t)
	} else {
		_, err := fmt.Sscan(note, &next, &acknowledged)
		check(t, err)
	}
	n.verify(t, "v", acknowledged)
	v := n.stage(t, "v")
	wantContent(t, v.dir+"/table", table)
	if t.Failed() || next == len(phases) {
		c := n.snapshot(t, request("v"))
		wantContent(t, c.Views[0].Path+"/table", table)
		release(t, c)
		v.unstage(t)
		return
	}

	w := startWriter(t, v.data())
	overwrite(t, v.dir+"/scratch", 16*mib, 100*time.Millisecond)
	cutIn := func(phase string) {
		if phase == phases[next] {
			t.Logf("cutting the power while the snapshot is %s", phase)
			fmt.Printf("GUEST-POWER-CUT %d %d\n", next+1, w.acknowledged.Load())
			time.Sleep(patience)
			t.Fatal("the power was not cut")
		}
	}
	// The steps of a capture are called directly, because it has no callback while the volume is frozen.
	source, err := n.pool.LockSource(t.Context(), "v")
	check(t, err)
	snapshot, _, err := source.Reserve(t.Context())
	check(t, err)
	w.awaitProgress(t)
	cutIn("prepared")
	number, err := blockdev.Number(source.Device)
	check(t, err)
	root, err := blockdev.OpenRoot(number)
	check(t, err)
	check(t, errors.Join(root.Freeze(), snapshot.Take(t.Context())))
	cutIn("frozen")
	_, err = root.Thaw()
	check(t, err)
	source.Unlock()
	for range 5 {
		w.awaitProgress(t)
	}
	check(t, snapshot.Check(t.Context()))
	cutIn("uploading")
	go func() { _ = snapshot.Remove(t.Context()) }() // The power cut ends it.
	poll.Until(t, patience, "the snapshot is dropped", func() bool {
		holders, _ := filepath.Glob("/sys/block/" + filepath.Base(v.device) + "/slaves/*/holders/*")
		return len(holders) == 1
	}, poll.Every(time.Millisecond))
	cutIn("removing")
}

// runWriter is a pod's process. It prints the records that it has acknowledged.
func runWriter(paths []string) error {
	return appendRecords(context.Background(), paths, ringRecords-1, func(number uint64) { fmt.Println(number) })
}

const podCgroup = "/sys/fs/cgroup/kubepods/pod-db"

// startPod runs a writer in a container's cgroup. Its stop function kills it, and reads all its acknowledgements.
func startPod(t *testing.T, paths ...string) *writer {
	t.Helper()
	check(t, os.MkdirAll(podCgroup+"/writer", 0o755))
	cgroup, err := os.Open(podCgroup + "/writer")
	check(t, err)
	defer cgroup.Close()
	cmd := child("writer", paths...)
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: int(cgroup.Fd())}
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	w, ended := new(writer), make(chan struct{})
	go func() {
		defer close(ended)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			number, _ := strconv.ParseUint(lines.Text(), 10, 64) // 0 makes the test fail.
			w.acknowledged.Store(number)
		}
	}()
	w.stop = func() {
		check(t, cmd.Process.Kill())
		<-ended
		_ = cmd.Wait() // It reports the signal.
	}
	return w
}

// A node that loses its lease freezes its pods. When it learns that it was fenced, it kills them and unmounts their
// volumes. A reset by its watchdog is a power cut.
func TestFencing_DuringABackup(t *testing.T) {
	for _, phase := range []string{"before the capture", "during the upload"} {
		t.Run(phase, func(t *testing.T) {
			n := newNode(t, 200*mib)
			n.create(t, "log", "ext4", 16*mib)
			n.create(t, "raw", "", 16*mib) // The backup pauses and resumes a pod that has a raw volume.
			log, raw := n.stage(t, "log"), n.stage(t, "raw")
			newLedger(t, log.data())
			newLedger(t, raw.data())
			pod, agent := startPod(t, log.data(), raw.data()), freezer.New(freezer.Root)
			defer func() { check(t, agent.Apply(nil)) }()
			isFrozen := func() bool {
				events, err := os.ReadFile(podCgroup + "/cgroup.events")
				check(t, err)
				return strings.Contains(string(events), "frozen 1")
			}
			expireLease := func(now string) {
				if now == phase {
					pod.awaitProgress(t)
					check(t, agent.Apply(map[string]bool{"kubepods/pod-db": true}))
					poll.Until(t, patience, "the pod is frozen", isFrozen)
				}
			}
			before, req := pod.awaitProgress(t), request("log", "raw")
			req.Cgroups = []string{podCgroup}
			req.BeforeFreeze = func(context.Context) error { expireLease("before the capture"); return nil }
			c := n.snapshot(t, req)
			expireLease("during the upload")
			if !isFrozen() {
				t.Error("got a running pod, want the backup to leave it frozen")
			}

			host, err := discard.ReadHost("/run/pods")
			check(t, err)
			if shared := host.VolumesOf("db", []string{raw.device}); len(shared) > 0 {
				t.Errorf("got the shared volumes %+v, whose writes are discarded, want both to count as local", shared)
			}
			pod.stop()
			log.unstage(t)
			raw.unstage(t)
			if first, second := lastRecord(t, dataOf(c.Views[0])), lastRecord(t, dataOf(c.Views[1])); second < before || first != second && first != second+1 {
				t.Errorf("got the records %d and %d in the snapshots, want one instant from record %d on", first, second, before)
			}
			release(t, c)
			n.awaitDevices(t)
			for _, name := range []string{"log", "raw"} {
				n.verify(t, name, pod.acknowledged.Load())
			}
		})
	}
}

// Volumes that are captured without a freeze must still be from one instant.
func TestPause_BusyVolumesAreFromOneInstant(t *testing.T) {
	for _, fsType := range disks.FileSystems[:2] {
		t.Run(fsType, func(t *testing.T) {
			n := slowPool(t, 900*mib)
			var paths []string
			for _, name := range []string{"log", "table"} {
				n.create(t, name, fsType, 64*mib)
				v := n.stage(t, name)
				defer v.unstage(t)
				newLedger(t, v.data())
				defer overwrite(t, v.dir+"/scratch", 24*mib, 100*time.Millisecond)()
				paths = append(paths, v.data())
			}
			pod := startPod(t, paths...)
			defer pod.stop()
			before, req := pod.awaitProgress(t), request("log", "table")
			req.Cgroups = []string{podCgroup}
			c := n.snapshot(t, req)
			defer release(t, c)
			pod.awaitProgress(t)
			t.Logf("pause: %v", c.Pause)
			if c.Views[0].MountID != "" && c.Views[1].MountID != "" {
				t.Error("got two frozen file systems, want a capture without a freeze")
			}
			if first, second := lastRecord(t, dataOf(c.Views[0])), lastRecord(t, dataOf(c.Views[1])); second < before || first != second && first != second+1 {
				t.Errorf("got the records %d and %d in the snapshots, want one instant from record %d on", first, second, before)
			}
		})
	}
}
