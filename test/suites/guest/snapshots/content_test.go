package snapshots

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func randomBytes(seed byte, length int) []byte {
	data := make([]byte, length)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data) // It cannot fail.
	return data
}

func wantContent(t reporter, path string, want []byte) {
	t.Helper()
	got, err := readStart(path, len(want))
	check(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("%s: got other content than the %d bytes that were written", path, len(want))
	}
}

func (s staged) grow(t reporter) {
	t.Helper()
	v, err := s.node.pool.Volume(s.name)
	check(t, err)
	v, err = s.node.pool.Grow(context.Background(), s.name, v.Size+4*mib, 0)
	check(t, err)
	device, err := os.Open(s.device)
	check(t, err)
	defer device.Close()
	if _, err := device.ReadAt(make([]byte, 512), v.Size-512); err != nil {
		t.Fatalf("read the end of the expanded device: %v", err)
	}
	if s.dir != "" {
		check(t, filesystem.Grow(v.FSType, s.dir, device, v.Size))
	}
}

// Whatever is written, expanded or remounted during a backup, the snapshot has the content of the instant of its capture,
// and the volume has every write.
func TestProperty_SnapshotKeepsTheCapturedInstant(t *testing.T) {
	for _, fsType := range append([]string{""}, disks.FileSystems...) {
		t.Run("volume="+fsType, func(t *testing.T) {
			n, model := newNode(t, 900*mib), randomBytes(0, 2*mib)
			n.create(t, "v", fsType, 16*mib)
			v := n.stage(t, "v")
			defer func() { v.unstage(t) }()
			check(t, writeAt(v.data(), model, 0, false))
			write := func(rt *rapid.T) {
				for range rapid.IntRange(1, 5).Draw(rt, "writes") {
					offset := rapid.IntRange(0, len(model)-1).Draw(rt, "offset")
					data := randomBytes(rapid.Byte().Draw(rt, "seed"), min(rapid.IntRange(1, 300<<10).Draw(rt, "length"), len(model)-offset))
					check(rt, writeAt(v.data(), data, int64(offset), rapid.Bool().Draw(rt, "sync")))
					copy(model[offset:], data)
				}
			}
			property.Check(t, 6, func(rt *rapid.T) {
				write(rt)
				req, unused := request("v"), rapid.Bool().Draw(rt, "unused")
				if unused {
					v.unstage(rt)
					n.awaitDevices(t)
				} else {
					req.BeforeFreeze = func(context.Context) error { write(rt); return nil }
				}
				c := n.snapshot(rt, req)
				defer release(rt, c)
				captured := slices.Clone(model)
				if unused {
					v = n.stage(rt, "v")
				}
				for _, event := range rapid.SliceOfN(rapid.SampledFrom([]string{"expand", "remount", "maintain"}), 1, 3).Draw(rt, "events") {
					switch event {
					case "expand":
						v.grow(rt)
					case "remount":
						v.unstage(rt)
						v = n.stage(rt, "v")
					case "maintain":
						check(rt, n.pool.Keep(t.Context()))
					}
					write(rt)
				}
				unix.Sync()
				wantContent(rt, dataOf(c.Views[0]), captured)
				wantContent(rt, v.data(), model)
			})
			n.awaitDevices(t, "linear")
		})
	}
}

func available(t *testing.T, dir string) int64 {
	t.Helper()
	var st unix.Statfs_t
	check(t, unix.Statfs(dir, &st))
	return int64(st.Bavail) * st.Bsize
}

// fill leaves the given number of bytes free on the pool's disk, even for root.
func (n *node) fill(t *testing.T, leave int64) {
	t.Helper()
	f, err := os.Create(n.dir + "/filler")
	check(t, err)
	defer f.Close()
	check(t, unix.Fallocate(int(f.Fd()), 0, 0, available(t, n.dir)-leave))
}

func TestSnapshot_NeedsOnlyTheSpaceOfTheChanges(t *testing.T) {
	n, old := newNode(t, 300*mib), randomBytes(1, 120*mib)
	n.create(t, "v", "", 120*mib)
	v := n.stage(t, "v")
	defer v.unstage(t)
	check(t, writeAt(v.data(), old, 0, true))
	n.fill(t, 40*mib)
	c := n.snapshot(t, request("v"))
	defer release(t, c)
	check(t, writeAt(v.data(), make([]byte, 10*mib), 0, true))
	wantContent(t, dataOf(c.Views[0]), old)
	if got := 40*mib - available(t, n.dir); got > 11*mib {
		t.Errorf("got %d bytes for the snapshot, want the 10 MiB that were overwritten", got)
	}
}

func TestSnapshot_WithoutSpaceOnlyTheBackupFails(t *testing.T) {
	for name, shrink := range map[string]func(*testing.T, *node){
		"the store is full":             func(*testing.T, *node) {},
		"the disk is full":              func(t *testing.T, n *node) { check(t, os.Remove(n.dir+"/filler")); unix.Sync(); n.fill(t, mib) },
		"the host's reserve is reached": func(_ *testing.T, n *node) { n.keptFree.Store(38 * mib) },
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t, 200*mib)
			n.create(t, "v", "ext4", 80*mib)
			v := n.stage(t, "v")
			defer v.unstage(t)
			n.fill(t, 40*mib)
			c := n.snapshot(t, request("v"))
			shrink(t, n)
			data := randomBytes(2, 50*mib)
			if name != "the store is full" {
				data = data[:8*mib]
			}
			check(t, writeAt(v.data(), data, 0, true))
			poll.Until(t, patience, "the backup fails for lack of space", func() bool { return disks.CodeOf(c.Views[0].Check(t.Context())) == disks.ResourceExhausted })
			poll.Until(t, patience, "the host has its reserve", func() bool { return available(t, n.dir) >= n.keptFree.Load() })
			check(t, c.Release(t.Context()))
			wantContent(t, v.data(), data)
			n.awaitDevices(t, "linear")
		})
	}
}

func TestSnapshot_DeletionWaitsForTheBackup(t *testing.T) {
	n := newNode(t, 200*mib)
	n.create(t, "v", "ext4", 16*mib)
	v, data := n.stage(t, "v"), randomBytes(3, mib)
	check(t, writeAt(v.data(), data, 0, false))
	c := n.snapshot(t, request("v"))
	v.unstage(t)
	if err := n.pool.Delete(t.Context(), "v"); err == nil || !strings.Contains(err.Error(), "until a backup has read it") {
		t.Errorf("got %v, want the deletion to wait for the backup", err)
	}
	wantContent(t, dataOf(c.Views[0]), data)
	release(t, c)
	check(t, n.pool.Delete(t.Context(), "v"))
}

func TestSnapshot_RawVolumeKeepsItsSectorSizeAndDiscards(t *testing.T) {
	for _, sectorBytes := range []int{512, 4096} {
		n, data := newNode(t, 200*mib), randomBytes(4, mib)
		n.create(t, "v", "", 16*mib)
		_, filled, err := n.pool.BeginFill(t.Context(), "v", sectorBytes)
		check(t, err)
		check(t, errors.Join(writeAt(filled.Name(), data, 0, true), filled.Close(), n.pool.FinishFill(t.Context(), "v")))
		n.awaitDevices(t)
		v := n.stage(t, "v")
		device, err := os.OpenFile(v.device, os.O_RDWR, 0)
		check(t, err)
		clearStart := func(ioctl uintptr) error {
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, device.Fd(), ioctl, uintptr(unsafe.Pointer(&[2]uint64{0, mib}))); errno != 0 {
				return errno
			}
			return nil
		}
		c := n.snapshot(t, request("v"))
		if got, err := blockdev.SectorBytes(device); got != sectorBytes || c.Views[0].SectorBytes != sectorBytes {
			t.Errorf("got sectors of %d bytes (%v), and %d in the backup, want %d", got, err, c.Views[0].SectorBytes, sectorBytes)
		}
		if err := clearStart(unix.BLKDISCARD); !errors.Is(err, unix.EOPNOTSUPP) {
			t.Errorf("a discard during the backup: got %v, want it unsupported", err)
		}
		check(t, clearStart(unix.BLKZEROOUT))
		wantContent(t, v.data(), make([]byte, mib))
		wantContent(t, dataOf(c.Views[0]), data)
		release(t, c)
		check(t, errors.Join(clearStart(unix.BLKDISCARD), device.Close()))
		v.unstage(t)
		n.awaitDevices(t)
	}
}
