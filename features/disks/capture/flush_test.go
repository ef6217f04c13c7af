package capture

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/features/disks/backuppool"
	"github.com/tripod-cluster/tripod/features/disks/blockdev"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// scriptedFlushes is a volume whose flushes are slow or quick in a given order, and then as the last one.
type scriptedFlushes struct {
	slow     []bool
	calls    int
	lastSlow bool
	lastEnd  time.Time
}

func (s *scriptedFlushes) flush() {
	s.lastSlow = s.slow[min(s.calls, len(s.slow)-1)]
	s.calls++
	if s.lastSlow {
		time.Sleep(5 * time.Second)
	}
	s.lastEnd = time.Now()
}

func TestProperty_OnlyFreshlyFlushedVolumesAreFrozen(t *testing.T) {
	property.Check(t, 200, func(rt *rapid.T) {
		var volumes []*volume
		scripts := map[*volume]*scriptedFlushes{}
		for range rapid.IntRange(0, 4).Draw(rt, "volumes") {
			source := backuppool.Source{Volume: disks.Volume{FSType: rapid.SampledFrom(disks.FileSystems).Draw(rt, "type")}, Snapshots: rapid.Bool().Draw(rt, "snapshots")}
			v := &volume{source: source, root: new(blockdev.Root)}
			volumes, scripts[v] = append(volumes, v), &scriptedFlushes{slow: rapid.SliceOfN(rapid.Bool(), 1, 6).Draw(rt, "slow")}
		}
		var busy []*volume
		var err error
		var end time.Time
		synctest.Test(t, func(*testing.T) {
			busy, err = flushBeforeFreeze(volumes, func(v *volume) error { scripts[v].flush(); return nil })
			end = time.Now()
		})
		if err != nil {
			rt.Fatal(err)
		}
		for i, v := range volumes {
			s, mayBeSkipped := scripts[v], v.source.Snapshots && v.source.Volume.FSType != "btrfs"
			if got, want := slices.Contains(busy, v), s.lastSlow && mayBeSkipped; got != want {
				rt.Errorf("volume %d: got busy=%t, want %t", i, got, want)
			}
			if s.calls == 0 || !s.lastSlow && end.Sub(s.lastEnd) > quickFlush {
				rt.Errorf("volume %d: got %d flushes, the last %v before the freeze, want one just before it", i, s.calls, end.Sub(s.lastEnd))
			}
		}
	})
}
