package whatif

import (
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/features/whatif/report"
)

func TestFailure_FollowsLeaseTimeAndPause(t *testing.T) {
	f := newFixture()
	f.add("StatefulSet", "x", "", "a")
	f.Fencing.LeaseSeconds = 40
	if got := outcomes(analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure)); got != "b@47" {
		t.Errorf("got %s, want b@47", got)
	}
	f.Fencing.Paused, f.Fencing.Fenceable = true, func(string) bool { return false }
	if got := analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure); got.Fenced || !strings.Contains(got.NotFencedBecause, "paused") {
		t.Errorf("got %+v, want a node that is not fenced because of the pause", got)
	}
}

func TestFailure_PodThatItsNodeHasExemptedDoesNotFailOver(t *testing.T) {
	f := newFixture()
	f.add("StatefulSet", "x", "", "a").UID = "exempt"
	f.Fencing.Exempt = map[string]bool{"exempt": true}
	if got := outcomes(analyze(t, NewAnalyzer(f.cluster()), "a", report.Failure)); got != "NotFenced" {
		t.Errorf("got %s, want NotFenced", got)
	}
}
