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
func (c *cluster) hasLived(d time.Duration) {
	for _, p := range c.peers {
		c.until("the peer knows its cluster's uptime", p.uptime.settled)
		p.uptime.mu.Lock()
		p.uptime.since = time.Now().Add(-d)
		p.uptime.mu.Unlock()
	}
}

// Exactly one of two conflicting clusters serves, whichever clusters they yielded to before.
func TestOneOfTwoClustersServes(t *testing.T) {
	const x, first, second, third = 1, 2, 3, 4
	for _, lives := range []time.Duration{0, time.Hour} {
		for _, otherLives := range []time.Duration{0, time.Second, 2 * time.Hour} {
			for _, back := range []uint64{0, second, third} {
				for _, otherBack := range []uint64{0, x, third} {
					own := side{Cluster: x, Voters: 3, ages: ages{Lives: lives}, Back: back}
					other := side{Cluster: second, Replaced: []uint64{first, x}, Voters: 1, ages: ages{Lives: otherLives}, Back: otherBack}
					name := fmt.Sprintf("uptimes %v and %v, yielding to %d and %d", lives, otherLives, back, otherBack)
					a, b := stepsBack(own, other), stepsBack(other, own)
					if a == b {
						t.Errorf("%s: got yields %t and %t, want exactly one to yield", name, a, b)
					}
					// A cluster that already yields keeps yielding. Otherwise each would wait for the other.
					if back != 0 && otherBack == 0 && !a || back == 0 && otherBack != 0 && !b {
						t.Errorf("%s: the serving cluster yields, want it to keep serving", name)
					}
				}
			}
		}
	}
}

// A restarted peer must not yield to a younger cluster while it is still learning its own cluster's uptime.
func TestARestartedPeerDoesNotStepBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.hasLived(time.Hour)
	p := c.peers[1]
	younger := claim{side: side{Cluster: 5, Replaced: []uint64{p.ClusterID()}, Voters: 1, ages: ages{Lives: 10 * time.Minute}}}
	c.stop(p)
	c.start(p)
	c.until("the peer has learned the cluster's uptime", func() bool {
		a, err := p.splitBrain.evaluate(c.ctx(), 7, younger)
		if err != nil || a.Code != expectedAlive || a.Yields {
			t.Fatalf("got %+v, %v; want expectedAlive without yielding", a, err)
		}
		return p.uptime.now() > time.Hour
	})
}

// A restarted peer learns the uptime even if the request to another peer times out.
func TestALifetimeIsLearntBesideADeadPeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	byID := slices.SortedFunc(slices.Values(c.peers), func(a, b *peer) int { return cmp.Compare(a.id, b.id) })
	dead, p := byID[0], byID[2]
	c.hasLived(time.Hour)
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
	c.until("the peer has learned the cluster's uptime", func() bool { return p.uptime.now() > time.Hour })
}

// A peer that lost its log is reachable but cannot vote, so it does not count towards the quorum.
func TestAPeerWithoutItsLogMakesNoMajority(t *testing.T) {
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
func TestAClusterThatStepsBackTakesNobodyIn(t *testing.T) {
	c := newCluster(t, 0, func(c *Config) { c.Member = true })
	p := c.open()
	if _, err := p.splitBrain.evaluate(c.ctx(), 7, claim{side: side{Cluster: 5, Back: 6}}); err == nil || !strings.Contains(err.Error(), "whose cluster does not serve") {
		t.Errorf("request of a yielding cluster: got %v, want an error with \"whose cluster does not serve\"", err)
	}
	if a, err := p.splitBrain.evaluate(c.ctx(), 7, claim{side: side{Cluster: 5}}); err != nil || a.Code != expectedWaits {
		t.Errorf("request of a serving cluster: got %+v, %v; want expectedWaits", a, err)
	}
}

// These cases cover which cluster serves after hosts were powered off and on again.
func TestAShortStopOfAllHostsCostsNobodyTheirRight(t *testing.T) {
	const day = 24 * time.Hour
	began := ages{Lives: time.Hour} // created an hour ago
	for name, c := range map[string]struct {
		old, other ages
		serves     bool
	}{
		"old cluster kept running":                             {ages{Lives: 100 * day}, began, true},
		"old cluster rebooted":                                 {ages{Lives: 10 * time.Minute, Through: 100 * day, Stopped: 15 * time.Minute}, began, true},
		"both clusters rebooted":                               {ages{Lives: 10 * time.Minute, Through: 100 * day, Stopped: 15 * time.Minute}, ages{Lives: 12 * time.Minute, Through: time.Hour, Stopped: 15 * time.Minute}, true},
		"new cluster created during the outage":                {ages{Lives: 5 * time.Minute, Through: 100 * day, Stopped: 61 * time.Minute}, began, false},
		"new cluster created during the outage, then rebooted": {ages{Lives: 5 * time.Minute, Through: 100 * day, Stopped: 61 * time.Minute}, ages{Lives: time.Minute, Through: time.Hour, Stopped: 2 * time.Minute}, false},
		"old cluster had a long outage":                        {ages{Lives: 5 * time.Minute}, began, false},
	} {
		old := side{Cluster: 1, Voters: 3, ages: c.old}
		other := side{Cluster: 2, Replaced: []uint64{1}, Voters: 1, ages: c.other}
		if stepsBack(old, other) == c.serves || stepsBack(other, old) != c.serves {
			t.Errorf("%s: got serving old=%t new=%t, want old=%t new=%t", name, !stepsBack(old, other), !stepsBack(other, old), c.serves, !c.serves)
		}
	}
}

// The earlier uptime survives an outage of all hosts that lasts up to an hour.
func TestALifeIsKnownAfterAShortStop(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.hasLived(48 * time.Hour)
	for _, stop := range []time.Duration{10 * time.Minute, 3 * time.Hour} {
		for _, p := range c.peers {
			c.stop(p)
		}
		for _, p := range c.peers {
			p.cfg.faults.now = func() time.Time { return time.Now().Add(stop) }
			c.start(p)
		}
		for _, p := range c.peers {
			c.until("the peer knows its cluster's uptime", p.uptime.settled)
			if a := p.uptime.ages(); a.Lives > time.Hour || (a.Through > 48*time.Hour) != (stop < shortStop) {
				t.Errorf("after an outage of %v: got %+v, want a reset uptime that keeps the earlier one only after a short outage", stop, a)
			}
		}
	}
}
