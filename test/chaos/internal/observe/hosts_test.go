package observe

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/chaos/internal/history"
)

func TestStatusDue_IsFrequentInALongOutage(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }
	for _, c := range []struct {
		name                   string
		lastStatus, firstError int // seconds ago
		latestError            string
		want                   bool
	}{
		{"a long outage", 5, 55, "timeout", true},
		{"a short outage", 5, 20, "timeout", false},
		{"an outage that has ended", 5, 55, "", false},
		{"the regular sample", 45, 55, "", true},
	} {
		h := &history.History{Probes: map[string][]history.Probe{"the API": {
			{Interval: history.Interval{Ended: ago(c.firstError)}, Error: "timeout"},
			{Interval: history.Interval{Ended: ago(1)}, Error: c.latestError},
		}}}
		if got := statusDue(h, ago(c.lastStatus), now); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
