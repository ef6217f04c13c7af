package lvm

import (
	"context"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/disks"
)

// A volume that both pools listed would get a second PersistentVolume, whose deletion destroys it.
func TestSharedGroup_PoolNeitherListsNorDeletesTheOthersVolumes(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		thick.ShareGroup(thin.cfg.Thin)
		thin.ShareGroup("")
		for _, p := range []*Pool{thick, thin} {
			createVolume(t, p, disks.VolumeSpec{Name: p.cfg.Name, Size: 16 * mib})
		}
		if err := errors.Join(thick.Delete(t.Context(), "thin"), thin.Delete(t.Context(), "thick")); err != nil {
			t.Fatal(err)
		}
		for _, p := range []*Pool{thick, thin} {
			if got := must[[]disks.Volume](t)(p.Volumes()); len(got) != 1 || got[0].Name != p.cfg.Name {
				t.Errorf("pool %s lists %+v, want its own volume only", p.cfg.Name, got)
			}
		}
	})
}

func TestLVMReportCommands_HaveDeadline(t *testing.T) {
	p := New(Config{Name: "p", Group: "g"})
	limited := false
	p.runCommand = func(ctx context.Context, _ ...string) (string, error) {
		_, limited = ctx.Deadline()
		return "", context.DeadlineExceeded
	}
	if _, err := p.Volumes(); err == nil || !limited {
		t.Errorf("got error %v and deadline %t, want both", err, limited)
	}
}

func TestInspect_OpensReadOnlyWithoutLVMCommands(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, p, _ *Pool) {
		createVolume(t, p, disks.VolumeSpec{Name: "v", Size: 16 * mib, FSType: "ext4"})
		p.runCommand = func(_ context.Context, args ...string) (string, error) {
			t.Errorf("got the command %q, want none", args)
			return "", nil
		}
		_, exists := os.Stat("/dev/tripodtest/vol-v") // only a real volume group has devices
		d, err := p.Inspect("v")
		if (err == nil) != (exists == nil) {
			t.Fatalf("got %v, want the same outcome as stat: %v", err, exists)
		}
		if err != nil {
			return
		}
		flags := must[int](t)(unix.FcntlInt(d.(*device).Fd(), unix.F_GETFL, 0))
		if err := d.Close(); err != nil || flags&unix.O_ACCMODE != unix.O_RDONLY {
			t.Errorf("got the flags %#o and %v, want read-only", flags, err)
		}
	})
}
