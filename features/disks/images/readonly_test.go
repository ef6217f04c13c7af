package images

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/disktest"
)

// The kernel remounts a failing disk read-only. Its pool must report that and reject new volumes.
func TestPool_ReportsReadOnlyDisk(t *testing.T) {
	dir := disktest.Disk(t, "ext4", 64*mib)
	p := newPool(t, dir)
	if got := p.Pool(t.Context()); got.Message != "" || got.Method != disks.Image {
		t.Fatalf("got %+v, want a healthy pool", got)
	}
	if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	if got := p.Pool(t.Context()); got.Method != disks.None || !strings.Contains(got.Message, "read-only") {
		t.Errorf("got %+v, want an unavailable, read-only pool", got)
	}
	_, err := p.Create(t.Context(), disks.VolumeSpec{Name: "v", Size: 16 * mib, FSType: "ext4"})
	if disks.CodeOf(err) != disks.FailedPrecondition {
		t.Errorf("got %s: %v, want FailedPrecondition", disks.CodeOf(err), err)
	}
}
