package peer

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// Before its time is over, a volume is erased only if its class lacks space, after all older ones of that class, and only
// while those could not be enough.
func TestProperty_CephErasesOnlyWhatItNeeds(t *testing.T) {
	classes := []string{cephapi.Replicated, cephapi.Shared}
	property.Check(t, 300, func(t *rapid.T) {
		records := map[string]ceph.TrashRecord{}
		for i := range rapid.IntRange(0, 8).Draw(t, "volumes") {
			records[fmt.Sprint("v", i)] = ceph.TrashRecord{
				TrashRecord: disks.TrashRecord{Deleted: time.Unix(int64(i), 0)},
				Volume:      ceph.VolumeRecord{Pool: rapid.SampledFrom(classes).Draw(t, "class"), Size: rapid.Int64Range(1, 10).Draw(t, "size")},
				Erasing:     rapid.IntRange(0, 4).Draw(t, "erasing") == 4,
			}
		}
		shortages := rapid.MapOf(rapid.SampledFrom(classes), rapid.Int64Range(0, 30)).Draw(t, "shortages")
		all := describeTrash(records)
		expired := rapid.IntRange(0, len(all)).Draw(t, "expired")
		due := dueTrash(all, all[:expired], records, shortages)
		var freed int64
		for i, v := range all {
			isDue := slices.ContainsFunc(due, func(d disks.TrashedVolume) bool { return d.Handle == v.Handle })
			record := records[disks.NameOf(v.Handle)]
			if want := record.Erasing || i < expired || freed < shortages[record.Volume.Pool]; isDue != want {
				t.Fatalf("%s after %d freed bytes: got erased=%t, want %t", v.Handle, freed, isDue, want)
			}
			if isDue && !record.Erasing {
				freed += v.Size
			}
		}
	})
}
