package lvm

import (
	"context"
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/disks"
)

// A volume that both pools listed would get a second PersistentVolume, whose deletion destroys it.
func TestSharedGroup_PoolNeitherListsNorDeletesTheOthersVolumes(t *testing.T) {
	thick, thin := group(t)
	thick.ShareGroup(thin.cfg.Thin)
	thin.ShareGroup("")
	for _, p := range []*Pool{thick, thin} {
		create(t, p, disks.Wish{Name: p.cfg.Name, Size: 16 * mib})
	}
	if err := errors.Join(thick.Delete(t.Context(), "thin"), thin.Delete(t.Context(), "thick")); err != nil {
		t.Fatal(err)
	}
	for _, p := range []*Pool{thick, thin} {
		if got := must[[]disks.Volume](t)(p.Volumes()); len(got) != 1 || got[0].Name != p.cfg.Name {
			t.Errorf("pool %s lists %+v, want its own volume only", p.cfg.Name, got)
		}
	}
}

func TestReports_HaveADeadline(t *testing.T) {
	p := New(Config{Name: "p", Group: "g"})
	limited := false
	p.run = func(ctx context.Context, _ ...string) (string, error) {
		_, limited = ctx.Deadline()
		return "", context.DeadlineExceeded
	}
	if _, err := p.Volumes(); err == nil || !limited {
		t.Errorf("got error %v and deadline %t, want both", err, limited)
	}
}
