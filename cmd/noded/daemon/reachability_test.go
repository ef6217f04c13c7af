package daemon

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
)

func TestReachability_FailsOnlyIfNoPeerConnects(t *testing.T) {
	for _, c := range []struct {
		connects map[string]bool // Other peers do not answer.
		status   health.Status
		text     string
	}{
		{map[string]bool{"a": true}, health.StatusOK, ""},
		{map[string]bool{"c": true}, health.StatusOK, ""},
		{map[string]bool{"c": false}, health.StatusFailed, "at c cannot"},
		{map[string]bool{"a": false, "c": true}, health.StatusWarning, "at a cannot"},
		{map[string]bool{"a": false, "c": false}, health.StatusFailed, "at a, c cannot"},
	} {
		r := collectReachability("a", []string{"b", "c"}, func(peer string) *Reachability {
			if reachable, answers := c.connects[peer]; answers {
				return &Reachability{Reachable: reachable}
			}
			return nil
		})
		if got := r.result(); got.Status != c.status || !strings.Contains(got.Message, c.text) || (r.Problem() != "") != (c.status == health.StatusFailed) {
			t.Errorf("%v: got %s (%v), want %s with %q", c.connects, got.Status, got, c.status, c.text)
		}
	}
}
