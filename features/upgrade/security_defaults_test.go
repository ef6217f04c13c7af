package upgrade

import (
	"context"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

func TestWithSecurityNotes_OnlyAtTheEndOfAnUpgradeFrom020(t *testing.T) {
	k := &Coordinator{ApplySecurityDefaults: func(context.Context) []string { return []string{"exempt: logs"} }}
	for name, tc := range map[string]struct {
		before     string
		from, to   Stage
		back, want bool
	}{
		"the last step":     {before: lastReleaseWithoutSiteSettings, from: Settle, to: Done, want: true},
		"an earlier step":   {before: lastReleaseWithoutSiteSettings, from: Settle, to: Install},
		"a preflight check": {before: lastReleaseWithoutSiteSettings, from: Preflight, to: Done},
		"a rollback":        {before: lastReleaseWithoutSiteSettings, from: Settle, to: Done, back: true},
		"a later release":   {before: "0.3.0", from: Settle, to: Done},
	} {
		next := Plan{Stage: tc.to, Back: tc.back, Hosts: []Host{{Role: Peer, Name: "a", Before: upkeepapi.Versions{"controld": tc.before}}}}
		if got := k.withSecurityNotes(t.Context(), Plan{Stage: tc.from}, next).Notes; slices.Contains(got, "exempt: logs") != tc.want {
			t.Errorf("%s: got the notes %q, want the security notes: %t", name, got, tc.want)
		}
	}
}
