package lvm

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/disks"
)

// A volume that was opened must be kept, even after noded restarts.
func TestDeleteUntouched_KeepsOpenedVolume(t *testing.T) {
	forEachVolumeGroup(t, func(t *testing.T, thick, thin *Pool) {
		for _, p := range []*Pool{thick, thin} {
			restarted := New(p.cfg)
			restarted.runCommand, restarted.openDeviceFile, restarted.zeroingMode = p.runCommand, p.openDeviceFile, p.zeroingMode
			for _, name := range []string{"used", "made"} {
				createVolume(t, p, disks.VolumeSpec{Name: name, Size: 16 * mib})
			}
			for range 2 {
				d := must[disks.Device](t)(p.Open(t.Context(), "used"))
				if err := d.Close(); err != nil {
					t.Fatal(err)
				}
				if err := restarted.DeleteUntouched(t.Context(), "used"); disks.CodeOf(err) != disks.AlreadyExists {
					t.Errorf("opened volume: got %v, want AlreadyExists", err)
				}
			}
			for range 2 {
				if err := restarted.DeleteUntouched(t.Context(), "made"); err != nil {
					t.Error(err)
				}
			}
			if all := must[[]disks.Volume](t)(p.Volumes()); len(all) != 1 || all[0].Name != "used" || all[0].Blank {
				t.Errorf("got %+v, want only the used volume", all)
			}
			// Opening a recreated volume with the same name must be recorded too.
			if err := restarted.Delete(t.Context(), "used"); err != nil {
				t.Fatal(err)
			}
			createVolume(t, p, disks.VolumeSpec{Name: "used", Size: 16 * mib})
			d := must[disks.Device](t)(p.Open(t.Context(), "used"))
			d.Close()
			if err := restarted.DeleteUntouched(t.Context(), "used"); disks.CodeOf(err) != disks.AlreadyExists {
				t.Errorf("recreated and opened volume: got %v, want AlreadyExists", err)
			}
		}
	})
}
