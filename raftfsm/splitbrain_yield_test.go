package raftfsm

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// setUptime backdates the cluster's uptime. Each peer must have seen a leader first. Otherwise it would treat the next
// moment without a leader as a long outage and reset the uptime.
func (c *cluster) setUptime(d time.Duration) {
	for _, p := range c.peers {
		c.until("the peer knows its cluster's uptime", p.uptime.isUptimeKnown)
		p.uptime.mu.Lock()
		p.uptime.upSince = time.Now().Add(-d)
		p.uptime.mu.Unlock()
	}
}

// Exactly one of two conflicting clusters serves, whichever clusters they yielded to before.
func TestShouldYield_ExactlyOneClusterServes(t *testing.T) {
	const x, first, second, third = 1, 2, 3, 4
	for _, uptime := range []time.Duration{0, time.Hour} {
		for _, otherUptime := range []time.Duration{0, time.Second, 2 * time.Hour} {
			for _, yieldsTo := range []uint64{0, second, third} {
				for _, otherYieldsTo := range []uint64{0, x, third} {
					own := clusterInfo{Cluster: x, Voters: 3, uptimeReport: uptimeReport{Continuous: uptime}, YieldsTo: yieldsTo}
					other := clusterInfo{Cluster: second, Replaced: []uint64{first, x}, Voters: 1, uptimeReport: uptimeReport{Continuous: otherUptime}, YieldsTo: otherYieldsTo}
					name := fmt.Sprintf("uptimes %v and %v, yielding to %d and %d", uptime, otherUptime, yieldsTo, otherYieldsTo)
					a, b := shouldYield(own, other), shouldYield(other, own)
					if a == b {
						t.Errorf("%s: got yields %t and %t, want exactly one to yield", name, a, b)
					}
					// A cluster that already yields keeps yielding. Otherwise each would wait for the other.
					if yieldsTo != 0 && otherYieldsTo == 0 && !a || yieldsTo == 0 && otherYieldsTo != 0 && !b {
						t.Errorf("%s: the serving cluster yields, want it to keep serving", name)
					}
				}
			}
		}
	}
}

// A restarted peer must not yield to a younger cluster while it is still learning its own cluster's uptime.
func TestSplitBrain_RestartedPeerDoesNotYield(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.setUptime(time.Hour)
	p := c.peers[1]
	younger := replaceRequest{clusterInfo: clusterInfo{Cluster: 5, Replaced: []uint64{p.ClusterID()}, Voters: 1, uptimeReport: uptimeReport{Continuous: 10 * time.Minute}}}
	c.stop(p)
	c.start(p)
	c.until("the peer has learned the cluster's uptime", func() bool {
		a, err := p.splitBrain.evaluateReplaceRequest(c.ctx(), 7, younger)
		if err != nil || a.Code != expectedAlive || a.Yields {
			t.Fatalf("got %+v, %v; want expectedAlive without yielding", a, err)
		}
		return p.uptime.currentUptime() > time.Hour
	})
}

// A restarted peer learns the uptime even if the request to another peer times out.
func TestUptime_LearnedWithOnePeerDown(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	byID := slices.SortedFunc(slices.Values(c.peers), func(a, b *peer) int { return cmp.Compare(a.id, b.id) })
	dead, p := byID[0], byID[2]
	c.setUptime(time.Hour)
	c.stop(dead)
	c.stop(p)
	dial := p.cfg.faults.dial
	p.cfg.faults.dial = func(to PeerID) error {
		if to == dead.id {
			time.Sleep(1100 * time.Millisecond) // A powered-off host does not respond at all.
			return errors.New("timeout")
		}
		return dial(to)
	}
	c.start(p)
	c.until("the peer has learned the cluster's uptime", func() bool { return p.uptime.currentUptime() > time.Hour })
}

// A peer that lost its log is reachable but cannot vote, so it does not count towards the quorum.
func TestHasQuorum_IgnoresPeerWithoutLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b := c.peers[0], c.peers[1]
	if !a.splitBrain.hasQuorum(c.ctx()) {
		t.Fatal("got no quorum with three of three peers, want a quorum")
	}
	c.stop(c.peers[2])
	c.stop(b)
	if err := os.RemoveAll(b.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	c.start(b)
	c.until("the peer is reachable and reports its lost log", func() bool {
		return slices.ContainsFunc(a.Status(c.ctx()).Peers, func(p PeerStatus) bool { return p.Member.ID == b.id && p.Behind != "" })
	})
	if a.splitBrain.hasQuorum(c.ctx()) {
		t.Error("got a quorum that includes a peer without a log, want no quorum")
	}
}

// A peer with a new disk must return to its own cluster, even if a restored cluster that yields is still looking for
// members.
func TestSplitBrain_YieldingClusterCannotAddPeer(t *testing.T) {
	c := newCluster(t, 0, func(c *Config) { c.Member = true })
	p := c.open()
	if _, err := p.splitBrain.evaluateReplaceRequest(c.ctx(), 7, replaceRequest{clusterInfo: clusterInfo{Cluster: 5, YieldsTo: 6}}); err == nil || !strings.Contains(err.Error(), "whose cluster does not serve") {
		t.Errorf("request of a yielding cluster: got %v, want an error with \"whose cluster does not serve\"", err)
	}
	if a, err := p.splitBrain.evaluateReplaceRequest(c.ctx(), 7, replaceRequest{clusterInfo: clusterInfo{Cluster: 5}}); err != nil || a.Code != expectedWaits {
		t.Errorf("request of a serving cluster: got %+v, %v; want expectedWaits", a, err)
	}
}

// These cases cover which cluster serves after hosts were powered off and on again.
func TestShouldYield_AfterOutage(t *testing.T) {
	const day = 24 * time.Hour
	began := uptimeReport{Continuous: time.Hour} // created an hour ago
	for name, c := range map[string]struct {
		old, other uptimeReport
		serves     bool
	}{
		"old cluster kept running":                             {uptimeReport{Continuous: 100 * day}, began, true},
		"old cluster rebooted":                                 {uptimeReport{Continuous: 10 * time.Minute, WithOutages: 100 * day, LastOutage: 15 * time.Minute}, began, true},
		"both clusters rebooted":                               {uptimeReport{Continuous: 10 * time.Minute, WithOutages: 100 * day, LastOutage: 15 * time.Minute}, uptimeReport{Continuous: 12 * time.Minute, WithOutages: time.Hour, LastOutage: 15 * time.Minute}, true},
		"new cluster created during the outage":                {uptimeReport{Continuous: 5 * time.Minute, WithOutages: 100 * day, LastOutage: 61 * time.Minute}, began, false},
		"new cluster created during the outage, then rebooted": {uptimeReport{Continuous: 5 * time.Minute, WithOutages: 100 * day, LastOutage: 61 * time.Minute}, uptimeReport{Continuous: time.Minute, WithOutages: time.Hour, LastOutage: 2 * time.Minute}, false},
		"old cluster had a long outage":                        {uptimeReport{Continuous: 5 * time.Minute}, began, false},
	} {
		old := clusterInfo{Cluster: 1, Voters: 3, uptimeReport: c.old}
		other := clusterInfo{Cluster: 2, Replaced: []uint64{1}, Voters: 1, uptimeReport: c.other}
		if shouldYield(old, other) == c.serves || shouldYield(other, old) != c.serves {
			t.Errorf("%s: got serving old=%t new=%t, want old=%t new=%t", name, !shouldYield(old, other), !shouldYield(other, old), c.serves, !c.serves)
		}
	}
}

// The earlier uptime survives an outage of all hosts that lasts up to an hour.
func TestUptime_SurvivesShortOutage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.setUptime(48 * time.Hour)
	for _, stop := range []time.Duration{10 * time.Minute, 3 * time.Hour} {
		for _, p := range c.peers {
			c.stop(p)
		}
		for _, p := range c.peers {
			p.cfg.faults.now = func() time.Time { return time.Now().Add(stop) }
			c.start(p)
		}
		for _, p := range c.peers {
			c.until("the peer knows its cluster's uptime", p.uptime.isUptimeKnown)
			if a := p.uptime.report(); a.Continuous > time.Hour || (a.WithOutages > 48*time.Hour) != (stop < maxShortOutage) {
				t.Errorf("after an outage of %v: got %+v, want a reset uptime that keeps the earlier one only after a short outage", stop, a)
			}
		}
	}
}
