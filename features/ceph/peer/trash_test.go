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
		oldestUnfinished := slices.IndexFunc(all, func(v disks.TrashedVolume) bool { return records[disks.NameOf(v.Handle)].Erasing })
		var freed int64
		for i, v := range all {
			if i != oldestUnfinished && records[disks.NameOf(v.Handle)].Erasing {
				freed += v.Size
			}
		}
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

// While every deletion fails, the rounds mark no more than the shortage needs without the oldest volume.
func TestProperty_FailingDeletionsDoNotEmptyTheTrash(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		records := map[string]ceph.TrashRecord{}
		for i := range 20 {
			records[fmt.Sprint("v", i)] = ceph.TrashRecord{
				TrashRecord: disks.TrashRecord{Deleted: time.Unix(int64(i), 0)},
				Volume:      ceph.VolumeRecord{Pool: cephapi.Replicated, Size: rapid.Int64Range(1, 10).Draw(t, "size")},
			}
		}
		shortage := rapid.Int64Range(1, 15).Draw(t, "shortage")
		var due []disks.TrashedVolume
		for range records {
			due = dueTrash(describeTrash(records), nil, records, map[string]int64{cephapi.Replicated: shortage})
			for _, v := range due {
				record := records[disks.NameOf(v.Handle)]
				record.Erasing = true
				records[disks.NameOf(v.Handle)] = record
			}
		}
		var withoutEnds int64
		for _, v := range due[1 : len(due)-1] {
			withoutEnds += v.Size
		}
		if withoutEnds >= shortage {
			t.Fatalf("got %d marked volumes for a shortage of %d, want the last one to stay", len(due), shortage)
		}
	})
}
