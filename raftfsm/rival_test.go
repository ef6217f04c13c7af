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

// hasLived makes the cluster old. Each peer must have seen a leader first: one that has not takes the next moment without
// a leader for a long time, and the life for ended.
func (c *cluster) hasLived(d time.Duration) {
	for _, p := range c.peers {
		c.until("it knows its cluster's lifetime", p.rivals.life.settled)
		p.rivals.life.mu.Lock()
		p.rivals.life.since = time.Now().Add(-d)
		p.rivals.life.mu.Unlock()
	}
}

// Of two clusters that meet one serves, whatever they stepped back for before: never both, never none.
func TestOneOfTwoClustersServes(t *testing.T) {
	const x, first, second, third = 1, 2, 3, 4
	for _, lives := range []time.Duration{0, time.Hour} {
		for _, otherLives := range []time.Duration{0, time.Second, 2 * time.Hour} {
			for _, back := range []uint64{0, second, third} {
				for _, otherBack := range []uint64{0, x, third} {
					own := side{Cluster: x, Voters: 3, ages: ages{Lives: lives}, Back: back}
					other := side{Cluster: second, Replaced: []uint64{first, x}, Voters: 1, ages: ages{Lives: otherLives}, Back: otherBack}
					name := fmt.Sprintf("lives %v and %v, stepped back for %d and %d", lives, otherLives, back, otherBack)
					a, b := stepsBack(own, other), stepsBack(other, own)
					if a == b {
						t.Errorf("%s: step back: %t, %t", name, a, b)
					}
					// Who does not serve anyhow goes on so: else each waits for the other.
					if back != 0 && otherBack == 0 && !a || back == 0 && otherBack != 0 && !b {
						t.Errorf("%s: the one that served does not any more", name)
					}
				}
			}
		}
	}
}

// A peer that was started just now does not know for how long its cluster has lived, until another one has said so. It
// does not step back meanwhile for one that is younger.
func TestARestartedPeerDoesNotStepBack(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.hasLived(time.Hour)
	p := c.peers[1]
	younger := claim{side: side{Cluster: 5, Replaced: []uint64{p.ClusterID()}, Voters: 1, ages: ages{Lives: 10 * time.Minute}}}
	c.stop(p)
	c.start(p)
	c.until("it knows how long the cluster has lived", func() bool {
		a, err := p.judge(c.ctx(), 7, younger)
		if err != nil || a.Code != expectedAlive || a.Yields {
			t.Fatalf("it answers %+v, %v", a, err)
		}
		return p.rivals.life.now() > time.Hour
	})
}

// The same while another peer is off, and takes all the time there is to ask it.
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
			time.Sleep(1100 * time.Millisecond) // no answer at all, as of a host without power
			return errors.New("timeout")
		}
		return dial(to)
	}
	c.start(p)
	c.until("it has taken over the lifetime", func() bool { return p.rivals.life.now() > time.Hour })
}

// Who has lost its log answers, and can elect nobody: a cluster that needs it for a majority does not live.
func TestAPeerWithoutItsLogMakesNoMajority(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b := c.peers[0], c.peers[1]
	if !a.quorum(c.ctx()) {
		t.Fatal("three of three are none")
	}
	c.stop(c.peers[2])
	c.stop(b)
	if err := os.RemoveAll(b.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	c.start(b)
	c.until("it is reached, and has lost its log", func() bool {
		return slices.ContainsFunc(a.Status(c.ctx()).Peers, func(p PeerStatus) bool { return p.Member.ID == b.id && p.Behind != "" })
	})
	if a.quorum(c.ctx()) {
		t.Error("a peer that cannot vote is counted")
	}
}

// A peer gets a new disk while a cluster that was restored, and stepped back for its own, still looks for members: it
// goes back to its own.
func TestAClusterThatStepsBackTakesNobodyIn(t *testing.T) {
	c := newCluster(t, 0, func(c *Config) { c.Member = true })
	p := c.open()
	if _, err := p.judge(c.ctx(), 7, claim{side: side{Cluster: 5, Back: 6}}); err == nil || !strings.Contains(err.Error(), "whose cluster does not serve") {
		t.Errorf("a claim of a cluster that has stepped back: got %v, want an error with \"whose cluster does not serve\"", err)
	}
	if a, err := p.judge(c.ctx(), 7, claim{side: side{Cluster: 5}}); err != nil || a.Code != expectedWaits {
		t.Errorf("one that serves is answered %+v, %v", a, err)
	}
}

// Which of two clusters has the better right, where hosts were switched off and on again.
func TestAShortStopOfAllHostsCostsNobodyTheirRight(t *testing.T) {
	const day = 24 * time.Hour
	began := ages{Lives: time.Hour} // an hour ago
	for name, c := range map[string]struct {
		old, other ages
		serves     bool
	}{
		"it lived on": {ages{Lives: 100 * day}, began, true},
		"it lived on, and all its hosts were restarted": {ages{Lives: 10 * time.Minute, Through: 100 * day, Stopped: 15 * time.Minute}, began, true},
		"both were restarted":                           {ages{Lives: 10 * time.Minute, Through: 100 * day, Stopped: 15 * time.Minute}, ages{Lives: 12 * time.Minute, Through: time.Hour, Stopped: 15 * time.Minute}, true},
		"the other one began while it was off":          {ages{Lives: 5 * time.Minute, Through: 100 * day, Stopped: 61 * time.Minute}, began, false},
		"so it did, and was restarted since":            {ages{Lives: 5 * time.Minute, Through: 100 * day, Stopped: 61 * time.Minute}, ages{Lives: time.Minute, Through: time.Hour, Stopped: 2 * time.Minute}, false},
		"it was off for long":                           {ages{Lives: 5 * time.Minute}, began, false},
	} {
		old := side{Cluster: 1, Voters: 3, ages: c.old}
		other := side{Cluster: 2, Replaced: []uint64{1}, Voters: 1, ages: c.other}
		if stepsBack(old, other) == c.serves || stepsBack(other, old) != c.serves {
			t.Errorf("%s: the old one serves: %t, the new one: %t", name, !stepsBack(old, other), !stepsBack(other, old))
		}
	}
}

// What a cluster had lived before all of its hosts were switched off is known after that, for an hour.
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
			c.until("its cluster lives", p.rivals.life.settled)
			if a := p.rivals.life.ages(); a.Lives > time.Hour || (a.Through > 48*time.Hour) != (stop < shortStop) {
				t.Errorf("after %v: %+v", stop, a)
			}
		}
	}
}
