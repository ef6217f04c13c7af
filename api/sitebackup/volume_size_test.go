package sitebackup

import (
	"math"
	"testing"
)

func TestVolumeBytes_GrowsOnlyIfTheFilesNeedIt(t *testing.T) {
	const gib = 1024 * mib
	for name, c := range map[string]struct {
		footprint   Footprint
		fsType      string
		chosen      int64
		least, most int64
	}{
		"not measured":  {fsType: "ext4", least: gib, most: gib},
		"merely full":   {footprint: Footprint{FSType: "ext4", Bytes: 950 * mib, UsedBytes: 951 * mib, Inodes: 9}, fsType: "ext4", least: gib, most: gib},
		"a few copies":  {footprint: Footprint{FSType: "xfs", Bytes: 300 * mib, UsedBytes: 200 * mib, Inodes: 9}, fsType: "xfs", least: gib, most: gib},
		"many copies":   {footprint: Footprint{FSType: "xfs", Bytes: 3 * gib, UsedBytes: 200 * mib, Inodes: 9}, fsType: "xfs", least: 3 * gib, most: 4 * gib},
		"many inodes":   {footprint: Footprint{FSType: "xfs", UsedBytes: 200 * mib, Inodes: 131072}, fsType: "ext4", least: 2 * gib, most: 3 * gib},
		"into a quota":  {footprint: Footprint{FSType: "xfs", UsedBytes: 200 * mib, Inodes: 131072}, least: gib, most: gib},
		"a chosen size": {footprint: Footprint{FSType: "xfs", Bytes: 3 * gib, Inodes: 9}, fsType: "xfs", chosen: 2 * gib, least: 2 * gib, most: 2 * gib},
		"absurd counts": {footprint: Footprint{Bytes: math.MaxInt64, Inodes: math.MaxInt64}, fsType: "xfs", least: tib, most: 2 * maxVolumeBytes},
	} {
		r := Restore{Source: Volume{CapacityBytes: gib, VolumeResult: VolumeResult{Footprint: c.footprint}}, SizeBytes: c.chosen}
		if got := r.VolumeBytes(c.fsType); got < c.least || got > c.most {
			t.Errorf("%s: got %d MiB, want %d to %d MiB", name, got/mib, c.least/mib, c.most/mib)
		}
	}
}
