package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestComponentWarnings_FrozenPodsAreCritical(t *testing.T) {
	got := Status{Node: "a", FrozenPods: 4, Heartbeat: "no peer answers"}.componentWarnings(time.Now())
	if len(got) == 0 || got[0].Code != health.PodsFrozen || got[0].Severity != health.SeverityCritical || !strings.Contains(got[0].Message, "4 of") {
		t.Errorf("got %+v, want a critical warning with the number of frozen pods first", got)
	}
}
