package daemon

import (
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestMergeWarnings_OnlyAPowerOffPrecedesFailingComponents(t *testing.T) {
	components := []health.Warning{{Code: health.NodeHeartbeatFailing, Message: "heartbeat"}}
	features := []health.Warning{{Code: health.TimeNotSynchronized, Message: "time"}, {Code: health.SitePoweringOff, Message: "power"}}
	if got, want := health.Messages(mergeWarnings(components, features)), []string{"power", "heartbeat", "time"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
