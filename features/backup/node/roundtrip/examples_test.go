package roundtrip

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
)

// withVolume runs a subtest on a new, mounted volume.
func (n *node) withVolume(t *testing.T, name, fsType string, size int64, test func(*testing.T, *volume)) {
	t.Run(name, func(t *testing.T) {
		v := n.createVolume(t, "xfs", fsType, size)
		defer v.remove(t)
		v.mount(t)
		test(t, v)
	})
}

func TestRestore_VolumeHasRoomForTheFiles(t *testing.T) {
	n := startNode(t)
	wantFirstAttemptToFit := func(t *testing.T, v *volume) sitebackup.Volume {
		saved := n.backup(t, v)
		if attempts := n.wantIdentical(t, v, saved); attempts != 1 {
			t.Errorf("got %d attempts for %+v, want 1", attempts, saved.Footprint)
		}
		return saved
	}
	n.withVolume(t, "shared blocks", "xfs", 300*mib, func(t *testing.T, v *volume) {
		must(t, v.write(path{"data"}, 1, 20*mib))
		for i := range 14 {
			must(t, v.copyFile(path{"data"}, path{fmt.Sprint(i)}))
		}
		wantFirstAttemptToFit(t, v)
	})
	n.withVolume(t, "short holes, also in a set without a footprint", "ext4", 32*mib, func(t *testing.T, v *volume) {
		must(t, v.writeSparse(path{"disk.img"}, 200, 300*kib))
		saved := wantFirstAttemptToFit(t, v)
		saved.Footprint = sitebackup.Footprint{}
		n.wantIdentical(t, v, saved)
	})
	n.withVolume(t, "inodes of an expanded volume", "ext4", 64*mib, func(t *testing.T, v *volume) {
		v.expand(t, 512*mib)
		must(t, v.writeMany(path{"many"}, 33000, 0))
		wantFirstAttemptToFit(t, v)
	})
}

func TestRestore_FullVolumeComesBackAndLeavesNothing(t *testing.T) {
	n := startNode(t)
	for _, fsType := range disks.FileSystems {
		n.withVolume(t, fsType, fsType, filesystem.Smallest(fsType), func(t *testing.T, v *volume) {
			must(t, v.fill(path{"filler"}))
			n.wantIdentical(t, v, n.backup(t, v))
			if left, err := v.pool.Volumes(); err != nil || len(left) != 1 {
				t.Errorf("got the volumes %+v, %v, want only the source", left, err)
			}
		})
	}
}

func TestRestore_KeepsWhatResticCannotRepresent(t *testing.T) {
	n := startNode(t)
	n.withVolume(t, "long paths and huge holes", "ext4", 16*mib, func(t *testing.T, v *volume) {
		must(t, v.write(path{"table"}, 1, 100))
		must(t, v.setXattr(nil, "system.posix_acl_default", acl(7)))
		deepest, err := v.nest(nil, strings.Repeat("node_modules", 10), 9000)
		must(t, err)
		must(t, v.writeSparse(deepest.child("[sparse]"), 3, tib))
		must(t, v.link(deepest.child("[sparse]"), path{"*"}))
		_, err = v.nest(nil, strings.Repeat("x", 255), 4090) // restic could save this one, but not restore it.
		must(t, err)
		saved := n.backup(t, v)
		n.wantIdentical(t, v, saved)
		n.wantTestPassed(t, v, saved)
	})
	n.withVolume(t, "attributes", "xfs", 300*mib, func(t *testing.T, v *volume) {
		file, year2300 := path{"file"}, unix.Timespec{Sec: 10413792000, Nsec: 1}
		must(t, errors.Join(
			v.write(file, 1, 100), v.setXattr(file, "user."+strings.Repeat("\xff", 200), []byte("value")), v.setTime(file, year2300),
			v.addFlag(file, flagImmutable), v.mknod(path{"fifo"}, unix.S_IFIFO), v.link(path{"fifo"}, path{"same fifo"}),
			v.setTime(nil, year2300), v.addFlag(nil, flagNoDump),
		))
		saved := n.backup(t, v)
		n.wantIdentical(t, v, saved)
		n.wantTestPassed(t, v, saved)
	})
	n.withVolume(t, "special files that inherit nodump", "ext4", 16*mib, func(t *testing.T, v *volume) {
		must(t, v.addFlag(nil, flagNoDump))
		must(t, v.write(path{"file"}, 1, 100))
		must(t, v.mknod(path{"device"}, unix.S_IFCHR))
		must(t, v.at(path{"link"}, func(name string) error { return unix.Symlink("file", name) }))
		saved := n.backup(t, v)
		n.wantIdentical(t, v, saved)
		n.wantTestPassed(t, v, saved)
	})
}

func TestBackup_SkipsOnlyFilesThatCannotHaveChanged(t *testing.T) {
	n := startNode(t)
	n.withVolume(t, "durable write before a crash", "ext4", 16*mib, func(t *testing.T, v *volume) {
		must(t, v.write(path{"database"}, 1, 8*kib))
		becomeQuiet(t)
		n.backup(t, v)
		must(t, v.overwrite(path{"database"}, 2))
		v.crash(t)
		v.mount(t)
		n.wantIdentical(t, v, n.backup(t, v))
	})
	for _, live := range []bool{false, true} {
		n.withVolume(t, fmt.Sprintf("mapped file, live=%v", live), "ext4", 16*mib, func(t *testing.T, v *volume) {
			v.live = live
			must(t, v.mapFile(path{"mapped"}))
			becomeQuiet(t)
			n.backup(t, v)
			must(t, v.writeMappings(9))
			n.wantIdentical(t, v, n.backup(t, v))
		})
	}
}

// Without an ID that stays the same, each backup would read all files.
func TestCapture_MountIDLastsUntilTheUnmount(t *testing.T) {
	n := startNode(t)
	for _, fsType := range disks.FileSystems {
		n.withVolume(t, fsType, fsType, filesystem.Smallest(fsType), func(t *testing.T, v *volume) {
			mountID := func() string {
				request := sitebackup.CaptureRequest{Volumes: []sitebackup.CaptureVolume{{Handle: v.handle()}}, FreezeTimeout: time.Minute}
				captured, err := n.driver.Capture(t.Context(), request)
				must(t, err)
				must(t, captured.Release(t.Context()))
				return captured.Views[0].MountID
			}
			first, second := mountID(), mountID()
			device, err := v.pool.Open(t.Context(), v.Name) // The next mount has the same device.
			must(t, err)
			defer device.Close()
			v.unmount(t)
			v.mount(t)
			if third := mountID(); first == "" || second != first || third == first {
				t.Errorf("got %q, %q and then %q for another mount, want only the first two to be equal", first, second, third)
			}
		})
	}
}

func TestBackup_ReasonHasCauseButNoFileName(t *testing.T) {
	n := startNode(t)
	n.withVolume(t, "too many attributes", "xfs", 300*mib, func(t *testing.T, v *volume) {
		file := path{"salaries"}
		must(t, v.write(file, 1, 1))
		for i := range 300 { // Linux cannot list more than 64 KiB of names.
			must(t, v.setXattr(file, fmt.Sprintf("user.%0250d", i), nil))
		}
		got := n.tryBackup(t, v)
		if got.Outcome != sitebackup.Failed || strings.Contains(got.Reason, "salaries") || !strings.Contains(got.Reason, unix.E2BIG.Error()) {
			t.Errorf("got %s: %s, want a failure with its cause and without the file's name", got.Outcome, got.Reason)
		}
	})
}

func TestRestore_RawBlockVolumeKeepsItsSectorSize(t *testing.T) {
	n := startNode(t)
	// read returns what a pod sees.
	read := func(t *testing.T, v *volume) (sectorBytes int, start []byte) {
		device, err := v.pool.Open(t.Context(), v.Name)
		must(t, err)
		defer device.Close()
		file, err := os.Open(device.Name())
		must(t, err)
		defer file.Close()
		sectorBytes, err = unix.IoctlGetInt(int(file.Fd()), unix.BLKSSZGET)
		must(t, err)
		start = make([]byte, 8*kib)
		_, err = file.ReadAt(start, 0)
		must(t, err)
		return sectorBytes, start
	}
	for _, c := range []struct {
		name, pool           string
		sectorBytes          int
		attached, unrecorded bool
	}{
		{name: "unused, with large sectors", pool: "ext4", sectorBytes: 4096},
		{name: "in use, with large sectors", pool: "xfs", sectorBytes: 4096, attached: true},
		{name: "in use, with small sectors", pool: "xfs", sectorBytes: 512, attached: true},
		{name: "a set that has only the partition table", pool: "ext4", sectorBytes: 4096, unrecorded: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			source := n.createVolume(t, c.pool, "", 16*mib)
			defer source.remove(t)
			image := content(1, 8*kib)
			if c.unrecorded {
				copy(image[c.sectorBytes:], "EFI PART")
			}
			request := sitebackup.FillRequest{Handle: source.handle(), SectorBytes: c.sectorBytes}
			must(t, n.driver.Fill(t.Context(), request, func(view sitebackup.View) error { return os.WriteFile(view.Path, image, 0) }))
			if c.attached {
				device, err := source.pool.Open(t.Context(), source.Name)
				must(t, err)
				defer device.Close()
			}
			saved := n.backup(t, source)
			if c.unrecorded {
				saved.Data.SectorBytes = 0
			}
			restored, _ := n.restore(t, saved, "xfs", "")
			defer restored.remove(t)
			if sectorBytes, start := read(t, restored); sectorBytes != c.sectorBytes || !bytes.Equal(start, image) {
				t.Errorf("got sectors of %d bytes, and equal data=%v, want %d and equal data", sectorBytes, bytes.Equal(start, image), c.sectorBytes)
			}
		})
	}
}
