package images

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// Every kind of write must be detected, even immediately after the volume's creation.
func TestDeleteUntouched_DetectsWrites(t *testing.T) {
	prerequisite.Programs(t, "mkfs.xfs", "mkfs.btrfs")
	device := func(writeToVolume func(*testing.T, disks.Device)) func(*testing.T, *Pool) {
		return func(t *testing.T, p *Pool) {
			d := must[disks.Device](t)(p.Open(t.Context(), "v"))
			defer d.Close()
			writeToVolume(t, d)
		}
	}
	openImage := func(t *testing.T, p *Pool) *os.File {
		f := must[*os.File](t)(os.OpenFile(p.path("volumes", "v", "disk"), os.O_RDWR, 0))
		t.Cleanup(func() { f.Close() })
		return f
	}
	for name, c := range map[string]struct {
		fs       string
		do       func(*testing.T, *Pool)
		wantKept bool
	}{
		"unused":                        {"ext4", func(*testing.T, *Pool) {}, false},
		"unused raw block volume":       {"", func(*testing.T, *Pool) {}, false},
		"device opened without a write": {"", device(func(*testing.T, disks.Device) {}), false},
		"after maintenance":             {"xfs", func(t *testing.T, p *Pool) { noError(t, p.Keep(t.Context())) }, false},
		"after a noded restart":         {"btrfs", func(t *testing.T, p *Pool) { noError(t, newPool(t, p.cfg.Dir).Keep(t.Context())) }, false},
		"a file":                        {"ext4", writeToVolume, true},
		"a file on xfs":                 {"xfs", writeToVolume, true},
		"a file on btrfs":               {"btrfs", writeToVolume, true},
		"mounted only":                  {"ext4", func(t *testing.T, p *Pool) { _, end := mountVolume(t, p, "v"); end() }, true},
		"write to the device": {"", device(func(t *testing.T, d disks.Device) {
			f := must[*os.File](t)(os.OpenFile(d.Name(), os.O_RDWR|unix.O_SYNC, 0))
			defer f.Close()
			must[int](t)(f.WriteAt([]byte("data"), 4096))
		}), true},
		"write to the image file": {"", func(t *testing.T, p *Pool) { must[int](t)(openImage(t, p).WriteAt([]byte{1}, 0)) }, true},
		"timestamps reset": {"", func(t *testing.T, p *Pool) {
			noError(t, os.Chtimes(p.path("volumes", "v", "disk"), time.Time{}, time.Unix(0, 0)))
		}, true},
	} {
		for _, host := range []string{"ext4", "xfs", "btrfs", "ext4 with one-second timestamps"} {
			t.Run(name+" on "+host, func(t *testing.T) {
				var dir string
				if host == "ext4 with one-second timestamps" {
					dir = disktest.Seconds(t, 800*mib)
				} else {
					dir = disktest.Disk(t, host, 800*mib)
				}
				p := newPool(t, dir)
				must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v", FSType: c.fs}))
				c.do(t, p)
				if v := must[disks.Volume](t)(p.Volume("v")); v.Blank == c.wantKept {
					t.Errorf("got %+v, want Blank to be %t", v, !c.wantKept)
				}
				err := p.DeleteUntouched(t.Context(), "v")
				if _, lookupErr := p.Volume("v"); c.wantKept && (disks.CodeOf(err) != disks.AlreadyExists || lookupErr != nil) || !c.wantKept && (err != nil || disks.CodeOf(lookupErr) != disks.NotFound) {
					t.Errorf("got delete error %v and lookup error %v, want the volume kept: %t", err, lookupErr, c.wantKept)
				}
			})
		}
	}
}

func writeToVolume(t *testing.T, p *Pool) {
	dir, end := mountVolume(t, p, "v")
	noError(t, os.WriteFile(filepath.Join(dir, "f"), []byte("data"), 0o600))
	end()
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A volume whose volume.json has no timestamp must be treated as written to.
func TestDeleteUntouched_NoRecordedTimestamp(t *testing.T) {
	p := newPool(t, t.TempDir())
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "v"}))
	noError(t, os.WriteFile(p.path("volumes", "v", "volume.json"), []byte(`{"format":1,"from":{},"created":"2026-12-20T12:00:00Z"}`), 0o600))
	noError(t, os.Chtimes(p.path("volumes", "v", "disk"), time.Time{}, time.Unix(0, 0)))
	if err := p.DeleteUntouched(t.Context(), "v"); disks.CodeOf(err) != disks.AlreadyExists {
		t.Fatal(err)
	}
}

// An unmodified clone can be deleted, because its source has the same data. It does not count as blank, because the
// source may be gone.
func TestDeleteUntouched_Clone(t *testing.T) {
	p := newPool(t, disktest.Disk(t, "xfs", 800*mib))
	must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: "source", FSType: "ext4"}))
	for _, name := range []string{"v", "w"} {
		if v := must[disks.Volume](t)(p.Create(t.Context(), disks.VolumeSpec{Name: name, FSType: "ext4", From: disks.Source{Volume: "source"}})); v.Blank {
			t.Errorf("got %+v, want a clone that is not blank", v)
		}
	}
	writeToVolume(t, p)
	if err := p.DeleteUntouched(t.Context(), "v"); disks.CodeOf(err) != disks.AlreadyExists {
		t.Error(err)
	}
	noError(t, p.DeleteUntouched(t.Context(), "w"))
}
