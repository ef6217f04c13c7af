package podfence

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
)

func TestFrozenPods_OnlyWhileTheLeaseIsExpired(t *testing.T) {
	for _, c := range []struct {
		status agentapi.Status
		want   int
	}{
		{agentapi.Status{Armed: true, FencedPods: 3}, 0},
		{agentapi.Status{Blocked: true, FencedPods: 3, Problems: []string{"the witnesses do not answer"}}, 3},
		{agentapi.Status{Blocked: true, FencedPods: 3, Cleanup: "lease"}, 0},
	} {
		if got := (&Manager{status: c.status}).FrozenPods(); got != c.want {
			t.Errorf("%+v: got %d, want %d", c.status, got, c.want)
		}
	}
}
