package daemon

import (
	"slices"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
)

func TestMergeWarnings_OnlyAPowerOffPrecedesFailingComponents(t *testing.T) {
	components := []health.Warning{{Code: health.NodeHeartbeatFailing, Message: "heartbeat"}}
	features := []health.Warning{{Code: health.TimeNotSynchronized, Message: "time"}, {Code: health.SitePoweringOff, Message: "power"}}
	if got, want := health.Messages(mergeWarnings(components, features)), []string{"power", "heartbeat", "time"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestComponentWarnings_PoolWithoutCapacityIsAdvice(t *testing.T) {
	for capacity, want := range map[int64]int{0: 1, 1 << 30: 0} {
		got := Status{Pools: []disks.Pool{{Name: "default", Method: disks.Image, Capacity: capacity}}}.componentWarnings(time.Now())
		if len(got) != want || len(health.Problems(got)) > 0 {
			t.Errorf("capacity %d: got %v, want %d warnings that change no exit code", capacity, got, want)
		}
	}
}
