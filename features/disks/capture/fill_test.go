package capture

import (
	"errors"
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func newVolume(name string) sitebackup.FillRequest {
	return sitebackup.FillRequest{Handle: "p/" + name}
}

func TestFill_StartsOverAndCompletesOnce(t *testing.T) {
	for _, fsType := range volumeFormats {
		t.Run("volume="+fsType, func(t *testing.T) {
			f, ctx, interrupted := newFixture(t, "ext4"), t.Context(), errors.New("interrupted")
			f.create("v", fsType)
			check(t, f.pool.Keep(ctx))
			fail := func(v sitebackup.View) error { return errors.Join(writeData(v.Path, "partial"), interrupted) }
			if err := f.Fill(ctx, newVolume("v"), fail); !errors.Is(err, interrupted) {
				t.Fatalf("got %v, want %v", err, interrupted)
			}
			if _, err := f.pool.Open(ctx, "v"); disks.CodeOf(err) != disks.FailedPrecondition {
				t.Errorf("open an unfinished volume: got %v, want a refusal", err)
			}
			if v, err := f.pool.Volume("v"); err != nil || !v.Blank {
				t.Errorf("got %+v, %v, want a blank volume", v, err)
			}
			check(t, f.Fill(ctx, newVolume("v"), func(v sitebackup.View) error {
				wantData(t, v.Path, "")
				return writeData(v.Path, "all")
			}))
			check(t, f.Fill(ctx, newVolume("v"), fail))
			if err := f.pool.DeleteUntouched(ctx, "v"); disks.CodeOf(err) != disks.AlreadyExists {
				t.Errorf("delete a restored volume as untouched: got %v, want a refusal", err)
			}
			wantData(t, f.use("v", fsType), "all")
		})
	}
}

func TestFill_RefusesVolumeWithData(t *testing.T) {
	f := newFixture(t, "ext4")
	f.create("v", "")
	device, err := f.pool.Open(t.Context(), "v")
	check(t, err)
	check(t, errors.Join(writeData(device.Name(), "old"), device.Close()))
	err = f.Fill(t.Context(), newVolume("v"), func(v sitebackup.View) error { return writeData(v.Path, "new") })
	if disks.CodeOf(err) != disks.AlreadyExists {
		t.Errorf("got %v, want a refusal", err)
	}
	wantData(t, f.use("v", ""), "old")
}

func TestFill_AcceptsNewVolumesOnReflinkPools(t *testing.T) {
	for _, poolFS := range []string{"xfs", "btrfs"} {
		f := newFixture(t, poolFS)
		for _, fsType := range volumeFormats {
			name := "v" + fsType
			f.create(name, fsType)
			check(t, f.pool.Keep(t.Context()))
			check(t, f.Fill(t.Context(), newVolume(name), func(v sitebackup.View) error { return writeData(v.Path, "all") }))
			wantData(t, f.mustCapture(request(name)).Views[0].Path, "all")
		}
	}
}
