//go:build cluster

package e2e

import (
	"regexp"
	"strings"
	"testing"
)

// This fleet is shared, so the hosts stay on. `make suite NAME=poweroff` powers a site off.
func TestPoweroff_DryRunAndCancelReachEveryHost(t *testing.T) {
	plan, err := tryIn(2, "controld poweroff --dry-run")
	peers := regexp.MustCompile(`(?m)^peers +3m45s +` + cluster.Host(1) + ", " + cluster.Host(2) + ", " + cluster.Host(3))
	if err != nil || !peers.MatchString(plan) || strings.Contains(plan, "may stay on") {
		t.Errorf("got %v and the plan\n%s\nwant three peers that all take part", err, plan)
	}
	if _, err := tryIn(2, "controld poweroff"); err == nil || !strings.Contains(err.Error(), "--yes") {
		t.Errorf("got %v without a confirmation, want a refusal that names --yes", err)
	}
	if out, err := tryIn(2, "controld poweroff --cancel"); err != nil || !strings.Contains(out, "No power-off is in progress") {
		t.Errorf("got %v and %q, want no power-off, and a confirmation from every host", err, out)
	}
}
