package snapshots

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// The tests of this file need the guest's -virtual-time, in which the load of the machine does not count. The guest's
// processor then executes 500 million instructions a second.

// longestGap runs backup, and returns the longest time between two writes of a process that writes every 10 ms.
func longestGap(t *testing.T, path string, backup func()) (longest time.Duration) {
	t.Helper()
	f, err := os.Create(path)
	check(t, err)
	defer f.Close()
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	last := time.Now()
	wg.Go(func() {
		for ended := false; !ended; {
			ended = !delay.Sleep(ctx, 10*time.Millisecond)
			if _, err := f.WriteString("x"); err != nil {
				t.Error(err)
			}
			longest, last = max(longest, time.Since(last)), time.Now()
		}
	})
	backup()
	return
}

// overwrite writes 1 MiB after each pause, without flushing, until stop is called.
func overwrite(t *testing.T, path string, size int64, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		data := randomBytes(5, mib)
		for offset := int64(0); delay.Sleep(ctx, pause); offset += mib {
			if err := writeAt(path, data, offset%size, false); err != nil {
				t.Error(err)
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

// measurePause backs a volume up while it is written to. It returns whether the file system was frozen.
func measurePause(t *testing.T, v staged, churnBytes int64, churnPause time.Duration) (frozen bool) {
	t.Helper()
	newLedger(t, v.data())
	w := startWriter(t, v.data())
	defer w.stop()
	defer overwrite(t, v.dir+"/table", churnBytes, churnPause)()
	before := w.awaitProgress(t)
	var pause time.Duration
	gap := longestGap(t, v.dir+"/ticks", func() {
		c := v.node.snapshot(t, request(v.name))
		defer release(t, c) // The removal of the snapshot is measured too.
		pause, frozen = c.Pause, c.Views[0].MountID != ""
		after := w.awaitProgress(t)
		if got := lastRecord(t, dataOf(c.Views[0])); got < before || got >= after {
			t.Errorf("got record %d in the snapshot, want one from %d to %d", got, before, after-1)
		}
	})
	t.Logf("pause: %v, longest gap between writes: %v, frozen: %t", pause, gap, frozen)
	if pause >= time.Second || gap >= time.Second {
		t.Errorf("got a pause of %v and a gap of %v between writes, want both under a second", pause, gap)
	}
	return frozen
}

func TestPause_UnderASecondAtAnySize(t *testing.T) {
	for _, size := range []int64{70 * mib, 700 * mib} {
		t.Run(fmt.Sprintf("%dMiB", size/mib), func(t *testing.T) {
			n := newNode(t, 980*mib)
			n.create(t, "v", "ext4", size+64*mib)
			v := n.stage(t, "v")
			defer v.unstage(t)
			data := randomBytes(6, 10*mib)
			for offset := int64(0); offset < size; offset += 10 * mib {
				check(t, writeAt(v.dir+"/table", data, offset, true))
			}
			if !measurePause(t, v, size, 100*time.Millisecond) {
				t.Error("got a capture without a freeze, want one for a disk that keeps up with its writers")
			}
		})
	}
}

// slowPool returns a node whose disk takes 40 ms for each write.
func slowPool(t *testing.T, size int64) *node {
	t.Helper()
	dir := t.TempDir()
	image, err := os.Create(dir + "/disk")
	check(t, err)
	defer image.Close()
	check(t, image.Truncate(size))
	check(t, filesystem.Make(t.Context(), "ext4", image.Name(), true))
	disk, err := loop.Attach(t.Context(), image, func(*loop.Device) error { return nil })
	check(t, err)
	defer disk.Close()
	run(t, "dmsetup", "create", "--noudevsync", "slow", "--table", fmt.Sprintf("0 %d delay %[2]s 0 0 %[2]s 0 40", size/512, disk.Name()))
	t.Cleanup(func() { run(t, "dmsetup", "remove", "--noudevsync", "--deferred", "slow") })
	n := startNode(dir + "/pool")
	check(t, os.Mkdir(n.dir, 0o700))
	check(t, unix.Mount("/dev/"+run(t, "dmsetup", "info", "--columns", "--noheadings", "--options", "blkdevname", "slow"), n.dir, "ext4", 0, ""))
	t.Cleanup(func() {
		n.awaitDevices(t)
		check(t, unix.Unmount(n.dir, 0))
	})
	return n
}

// A freeze would last until the backlog is written.
func TestPause_UnderASecondWhenTheDiskFallsBehind(t *testing.T) {
	n := slowPool(t, 400*mib)
	n.create(t, "v", "ext4", 128*mib)
	v := n.stage(t, "v")
	defer v.unstage(t)
	check(t, writeAt(v.dir+"/table", make([]byte, 64*mib), 0, true))
	if measurePause(t, v, 64*mib, 50*time.Millisecond) {
		t.Error("got a frozen file system, want a capture without a freeze")
	}
}
