package nodeagent

import (
	"fmt"
	"testing"
	"time"
)

func TestASlowRuntimeDoesNotStallTheSyncLoop(t *testing.T) {
	a := &lister{syncInterval: time.Second}
	for _, c := range []struct {
		took   time.Duration
		synced bool
		want   time.Duration
	}{
		{5 * time.Millisecond, true, time.Second},
		{200 * time.Millisecond, true, 4 * time.Second},
		{6 * time.Second, true, longestPause},
		{listTimeout, true, longestPause},
		{listTimeout, false, time.Second},
	} {
		if got := a.pause(c.took, c.synced); got != c.want {
			t.Errorf("a listing of %v (synced %v): pause %v, want %v", c.took, c.synced, got, c.want)
		}
	}
	if listTimeout+longestPause >= stallAfter {
		t.Errorf("a listing may take %v and the pause %v: the agent counts as stalled after %v", listTimeout, longestPause, stallAfter)
	}
}

// TestContainersThatEndTogetherAreNoticed: a pod's worker is woken only when the sum changes.
func TestContainersThatEndTogetherAreNoticed(t *testing.T) {
	for i := range 1000 {
		a, b := fmt.Sprintf("%064x", 2*i), fmt.Sprintf("%064x", 2*i+1)
		for state := range int32(20) {
			if summand(a, state)+summand(b, state) == summand(a, state+1)+summand(b, state+1) {
				t.Fatalf("%s and %s go from state %d to the next unnoticed", a, b, state)
			}
		}
	}
}
