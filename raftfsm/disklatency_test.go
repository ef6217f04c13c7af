package raftfsm

import (
	"slices"
	"testing"
	"time"
)

func TestAppendLatency_OnlyLastingSlownessCounts(t *testing.T) {
	for name, c := range map[string]struct {
		milliseconds []time.Duration
		want         bool
	}{
		"one long pause":     {[]time.Duration{1, 20_000, 1}, false},
		"a short burst":      {[]time.Duration{900, 900, 900, 900}, false},
		"every append":       {slices.Repeat([]time.Duration{300}, 40), true},
		"every third append": {slices.Repeat([]time.Duration{1, 1, 1900}, 6), true},
		"recovered":          {[]time.Duration{4000, 4000, 4000, 1, 1, 1, 1, 1}, false},
	} {
		var latency appendLatency
		var now time.Time
		for _, n := range c.milliseconds {
			now = now.Add(n * time.Millisecond)
			latency.observe(now, n*time.Millisecond)
		}
		if latency.slow != c.want {
			t.Errorf("%s: got slow %v, want %v", name, latency.slow, c.want)
		}
	}
}

func TestFasterQuorum_NeedsTwoDisksKnownToBeFast(t *testing.T) {
	fast, slow := diskReport{Latency: time.Millisecond}, diskReport{Latency: time.Second, Slow: true}
	for name, c := range map[string]struct {
		third PeerStatus
		want  int
	}{
		"fast":      {PeerStatus{Reachable: true, disk: fast}, 2},
		"slow":      {PeerStatus{Reachable: true, disk: slow}, 0},
		"hung":      {PeerStatus{Reachable: true, disk: diskReport{Latency: time.Millisecond, Wait: time.Minute}}, 0},
		"full":      {PeerStatus{Reachable: true, DiskFull: true, disk: fast}, 0},
		"no report": {PeerStatus{Reachable: true}, 0},
		"down":      {PeerStatus{}, 0},
	} {
		peers := []PeerStatus{{Reachable: true, disk: slow}, {Reachable: true, disk: fast}, c.third}
		for i := range peers {
			peers[i].Member = Member{ID: PeerID(i + 1), Voter: true}
		}
		if got := len(fasterQuorum(peers, 1, slow)); got != c.want {
			t.Errorf("third peer %s: got %d faster voters, want %d", name, got, c.want)
		}
	}
}
