package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

// Every critical warning of a node's components must reach `controld status`, unless the peers see it themselves.
func TestCriticalProblem_NamesWhatOnlyTheNodeKnows(t *testing.T) {
	for name, c := range map[string]struct {
		status Status
		age    time.Duration
		want   string
	}{
		"healthy":               {age: time.Hour},
		"missing volume":        {status: Status{Missing: []string{"gone"}}, age: time.Minute, want: "volume-missing: gone"},
		"Service rules and DNS": {status: Status{Proxy: "refused", DNS: "down"}, age: time.Minute, want: "service-rules-failing: refused (and 1 more)"},
		"load balancers":        {status: Status{Balancing: "no link"}, age: time.Minute, want: "load-balancer-announcement-failing: no link"},
		"long message":          {status: Status{DNS: strings.Repeat("x", 5000)}, age: time.Minute, want: "cluster-dns-failing: " + strings.Repeat("x", 1000)},
		"brief":                 {status: Status{Proxy: "refused"}, age: time.Second},
		"not critical":          {status: Status{Archives: []string{"damaged"}}, age: time.Hour},
		"no connection":         {status: Status{Heartbeat: "timeout", Alone: 2, FrozenPods: 1, Absent: "timeout"}, age: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			var tracker health.Tracker
			began := time.Now()
			warnings := tracker.Update(componentChecks, began, c.status.componentWarnings(began))
			if got := criticalProblem(warnings, began.Add(c.age)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestCriticalProblem_OmitsRelayedWarnings(t *testing.T) {
	if got := criticalProblem([]health.Warning{health.New(health.RAIDDegraded, "n1", "it lacks a disk")}, time.Now()); got != "" {
		t.Errorf("got %q, want nothing, because the peers relay the warning", got)
	}
}
