package main

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/upgrade"
)

func TestOutcome_CancelledUpgradeDoesNotClaimTheVersion(t *testing.T) {
	for name, hosts := range map[string]int{"before the first host": 0, "during the last host": 1} {
		p := upgrade.Plan{Stage: upgrade.Done, Hosts: make([]upgrade.Host, hosts), Notes: []string{upgrade.CancelledNote}}
		var out strings.Builder
		if err := printOutcome(&out, p); err != nil || strings.Contains(out.String(), "the hosts have") || !strings.Contains(out.String(), "cancelled") {
			t.Errorf("%s: got %q, %v, want only the note that it was cancelled", name, out.String(), err)
		}
	}
}
