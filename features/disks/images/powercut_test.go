package images

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/features/disks/filesystem"
	"github.com/tripod-cluster/tripod/features/disks/loop"
)

// Syncing data in a volume must also persist the image file's modification time, even if the host uses lazytime.
func TestDeleteUntouched_AfterPowerFailure(t *testing.T) {
	for _, host := range []string{"ext4", "xfs"} {
		for name, flags := range map[string]uintptr{"": 0, " with lazytime": unix.MS_LAZYTIME} {
			t.Run(host+name, func(t *testing.T) {
				on := disktest.Disk(t, host, 400*mib)
				noError(t, unix.Mount("", on, "", unix.MS_REMOUNT|flags, ""))
				p := newPool(t, on)
				for _, v := range []string{"v", "empty"} {
					must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: v, FSType: "ext4"}))
				}
				dir, _ := mountVolume(t, p, "v")
				f := must[*os.File](t)(os.Create(filepath.Join(dir, "f")))
				defer f.Close()
				must[int](t)(f.WriteString("data"))
				noError(t, f.Sync())

				// Simulate a power failure by copying the host's disk without its cached data.
				cut := filepath.Join(t.TempDir(), "disk")
				original := must[*os.File](t)(os.OpenFile(filepath.Join(filepath.Dir(on), "disk"), os.O_RDONLY, 0))
				defer original.Close()
				copied := must[*os.File](t)(os.OpenFile(cut, os.O_RDWR|os.O_CREATE, 0o600))
				defer copied.Close()
				must[int64](t)(copied.ReadFrom(original))
				dev := must[*loop.Device](t)(loop.Attach(t.Context(), copied, func(*loop.Device) error { return nil }))
				defer dev.Close()
				again := t.TempDir()
				noError(t, unix.Mount(dev.Name(), again, host, 0, filesystem.Options(host)))
				defer func() { noError(t, unix.Unmount(again, 0)) }()

				p = newPool(t, again)
				if err := p.DeleteUntouched(t.Context(), "v"); disks.CodeOf(err) != disks.AlreadyExists {
					t.Errorf("volume with data: got %v, want AlreadyExists", err)
				}
				if v := must[disks.Volume](t)(p.Volume("empty")); !v.Blank {
					t.Errorf("got %+v, want a blank volume", v)
				}
			})
		}
	}
}
