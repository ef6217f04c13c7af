package scalereport

import (
	"strings"
	"testing"
)

func TestConditions_ShowOnlyTheFirstLineOfAReason(t *testing.T) {
	got := Results{{Side: Tripod, Peers: 3, Nodes: 10, Stalls: map[string]string{"restart": "not ready\nping ok\nlog ok"}}}.conditions()
	if want := "no result for `restart`: not ready.\n"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want it to end with %q", got, want)
	}
}
