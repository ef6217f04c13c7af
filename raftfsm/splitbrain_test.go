package raftfsm

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/store"
)

// recoverPartitioned isolates peer a, lets the other two acknowledge a write, recovers a as the first member of a new
// cluster, and then heals the partition.
func recoverPartitioned(c *cluster) (a, b, d *peer) {
	c.t.Helper()
	a, b, d = c.peers[0], c.peers[1], c.peers[2]
	a.put(c.t, "before", "1")
	c.sameState()
	c.net.isolate(a.id, true, c.peers)
	c.until("the other two peers elect a leader", func() bool { return b.IsLeader() || d.IsLeader() })
	b.put(c.t, "k", "acknowledged")
	c.until("both peers have applied the write", func() bool { return b.get(c.t, "k") != "" && d.get(c.t, "k") != "" })
	c.stop(a)
	o := c.offline(a)
	c.beginFrom(a, o.Store, o)
	c.start(a)
	c.until("the new cluster has a leader", a.IsLeader)
	a.put(c.t, "mine", "1")
	c.net.isolate(a.id, false, c.peers)
	return a, b, d
}

// waitForSplitBrain waits until every running peer has detected another cluster.
func (c *cluster) waitForSplitBrain(peers ...*peer) {
	c.t.Helper()
	c.until("both clusters know of each other", func() bool {
		for _, p := range peers {
			if p.up && len(p.ConflictingClusters()) == 0 {
				return false
			}
		}
		return true
	})
}

// requireNotReplaced fails the test if one of the peers has given up its cluster.
func requireNotReplaced(t *testing.T, peers ...*peer) {
	t.Helper()
	for _, p := range peers {
		select {
		case err := <-p.fatal:
			t.Fatalf("%s stopped with %v, want it to keep running", p.cfg.Name, err)
		default:
		}
	}
}

// An operator runs `controld recover` on a peer that was only partitioned. When the partition heals, the quorum that
// kept running loses nothing, and the operator makes the recovered peer follow it.
func TestSplitBrain_RunningQuorumWins(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := recoverPartitioned(c)
	c.waitForSplitBrain(a, b, d)
	requireNotReplaced(t, a, b, d)
	if yields, checked := a.MustYield(); !yields || !checked {
		t.Error("the new cluster serves, want it to yield to the original cluster")
	}
	if yields, _ := b.MustYield(); yields {
		t.Error("the original cluster yields, want it to serve")
	}
	if r := a.ConflictingClusters()[0]; r.Cluster != b.ClusterID() || r.Replaces || !r.Serves || !r.Takes || r.Address == "" {
		t.Errorf("the new cluster sees %+v, want the serving original cluster", r)
	}
	if r := b.ConflictingClusters()[0]; r.Cluster != a.ClusterID() || !r.Replaces || r.Peer != a.id || r.Name != "p0" {
		t.Errorf("the original cluster sees %+v, want the new cluster at p0", r)
	}
	old := b.ClusterID()
	if err := a.Follow(old + 1); !errors.Is(err, ErrNoConflictingCluster) {
		t.Errorf("Follow of an unknown cluster: got %v, want ErrNoConflictingCluster", err)
	}
	if err := a.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(a)
	c.allVote(3)
	if a.ClusterID() != old || a.get(t, "k") != "acknowledged" || a.get(t, "mine") != "" {
		t.Errorf("got cluster %x with k=%q mine=%q, want the original cluster and only its data", a.ClusterID(), a.get(t, "k"), a.get(t, "mine"))
	}
	if aside, err := ListArchivedStates(a.cfg.Dir); len(aside) != 2 {
		t.Errorf("got archived states %v, %v; want 2", aside, err)
	}
}

// The operator can also give up the cluster that has the quorum, one peer at a time. It loses its quorum when the first
// peer leaves. The second peer still waits for the command, because it has entries that the new cluster lacks.
func TestSplitBrain_QuorumLeavesOnlyByFollow(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := recoverPartitioned(c)
	c.waitForSplitBrain(a, b, d)
	if err := b.Follow(a.ClusterID()); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(b)
	c.until("one peer has joined the new cluster", func() bool { return len(a.Members()) == 2 && b.ClusterID() == a.ClusterID() })
	seen := time.Now()
	c.until("the last peer is contacted again", func() bool { r := d.ConflictingClusters(); return len(r) > 0 && r[0].Seen.After(seen) })
	requireNotReplaced(t, d)
	if yields, _ := a.MustYield(); yields {
		c.until("the new cluster stops yielding", func() bool { yields, _ := a.MustYield(); return !yields })
	}
	if err := d.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(d)
	c.allVote(3)
	if d.get(t, "mine") != "1" || d.get(t, "k") != "" {
		t.Error("the last peer has its old data, want the data of the new cluster")
	}
}

// After a site outage, one peer is recovered and the others boot one at a time. A peer whose log the new cluster
// contains joins it automatically, even if its own cluster has no leader.
func TestReplace_ContainedLogJoinsAutomatically(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := c.peers[0], c.peers[1], c.peers[2]
	a.put(t, "k", "1")
	c.sameState()
	c.stop(d) // d misses the next write.
	a.put(t, "k", "2")
	c.until("b has applied the second write", func() bool { return b.get(t, "k") == "2" })
	c.stop(a)
	c.stop(b) // The last leader may have the longer log.
	oa, ob := c.offline(a), c.offline(b)
	best, other := a, b
	if ob.LastTerm > oa.LastTerm || ob.LastTerm == oa.LastTerm && ob.LastIndex > oa.LastIndex {
		best, other, oa = b, a, ob
	}
	c.beginFrom(best, oa.Store, oa)
	c.start(best)
	c.start(other)
	c.restartReplaced(other)
	c.until("the second peer is a voter", func() bool { return len(best.Expected()) == 1 })
	c.start(d)
	c.restartReplaced(d)
	c.allVote(3)
	if d.get(t, "k") != "2" {
		t.Error("the last peer lacks the second write, want k=2")
	}
}

// A snapshot is restored without the old cluster's agreement. A peer that restarts alone with entries newer than the
// snapshot keeps them until an operator decides.
func TestReplace_PeerWithNewerEntriesStays(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b := c.peers[0], c.peers[1]
	a.put(t, "k", "1")
	c.sameState()
	for _, p := range c.peers {
		c.stop(p)
	}
	o := c.offline(a)
	c.begin(a, store.New(store.Options{}), o, o.Successor(Contained{Cluster: o.Cluster, Index: 1}, false))
	c.start(a)
	c.start(b)
	c.waitForSplitBrain(a, b)
	requireNotReplaced(t, b)
	if yields, checked := a.MustYield(); yields || !checked {
		t.Errorf("got yields=%t checked=%t, want false and true because the other peer has no quorum", yields, checked)
	}
}

// A cluster was restored while the old hosts were off, and has served since. When the old hosts boot together and form
// a quorum, they yield to the restored cluster and keep their data.
func TestSplitBrain_OldHostsYieldToRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := c.peers[0], c.peers[1], c.peers[2]
	a.put(t, "k", "1")
	c.sameState()
	for _, p := range c.peers {
		c.stop(p)
	}
	o := c.offline(a)
	c.begin(a, store.New(store.Options{}), o, o.Successor(Contained{Cluster: o.Cluster, Index: 1}, false))
	c.start(a)
	c.until("the new cluster has a leader and an uptime", func() bool { return a.IsLeader() && a.uptime.currentUptime() > 0 })
	a.uptime.mu.Lock()
	a.uptime.upSince = time.Now().Add(-time.Hour)
	a.uptime.mu.Unlock()
	c.net.set(a.id, b.id, true)
	c.net.set(a.id, d.id, true)
	c.start(b)
	c.start(d)
	c.until("the old hosts have a leader", func() bool { return b.IsLeader() || d.IsLeader() })
	c.net.set(a.id, b.id, false)
	c.net.set(a.id, d.id, false)
	c.waitForSplitBrain(a, b, d)
	requireNotReplaced(t, b, d)
	roles := func() { // A peer that has just started does not decide on the first request.
		t.Helper()
		c.until("the old hosts yield and the new cluster serves", func() bool {
			for p, want := range map[*peer]bool{a: false, b: true, d: true} {
				if yields, _ := p.MustYield(); yields != want {
					return false
				}
			}
			return true
		})
	}
	roles()
	// Restarts on either side do not change the decision.
	c.stop(a)
	c.stop(b)
	c.start(b)
	c.start(a)
	seen := time.Now()
	c.until("the clusters have detected each other again", func() bool {
		for _, p := range c.peers {
			if r := p.ConflictingClusters(); len(r) == 0 || r[0].Seen.Before(seen) {
				return false
			}
		}
		return true
	})
	roles()
	// The old cluster can be told to serve again only after the new cluster is gone.
	if err := b.Follow(b.ClusterID()); err == nil || !strings.Contains(err.Error(), "is still running") {
		t.Errorf("Follow of the own cluster: got %v, want an error that the other cluster is still running", err)
	}
	c.stop(a)
	b.splitBrain.mu.Lock()
	clear(b.splitBrain.conflicts)
	b.splitBrain.mu.Unlock()
	if yields, _ := b.MustYield(); !yields || len(b.ConflictingClusters()) != 1 {
		t.Errorf("got conflicting clusters %+v, want the peer to keep yielding to one", b.ConflictingClusters())
	}
	if err := b.Follow(b.ClusterID()); err != nil {
		t.Fatal(err)
	}
	if yields, _ := b.MustYield(); yields {
		t.Error("the cluster still yields after Follow, want it to serve")
	}
}

// A rolling restart preserves the cluster's uptime. Stopping all peers at once resets it.
func TestUptime_SurvivesRollingRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.setUptime(time.Hour)
	for _, p := range c.peers {
		c.stop(p)
		c.start(p)
		c.until("the peer has learned the cluster's uptime", func() bool { return p.uptime.currentUptime() > time.Hour })
	}
	for _, p := range c.peers {
		c.stop(p)
	}
	for _, p := range c.peers {
		c.start(p)
	}
	c.until("the cluster has an uptime", func() bool { return c.peers[0].uptime.currentUptime() > 0 })
	if l := c.peers[0].uptime.currentUptime(); l > time.Hour {
		t.Errorf("got uptime %v after all peers stopped, want less than an hour", l)
	}
}

// A peer loses its state and is restored from a snapshot that predates an earlier restore, so two clusters have
// replaced the same one. They detect each other, only one serves, and one command resolves the conflict.
func TestSplitBrain_OnlyOneOfTwoRestoresServes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := c.peers[0], c.peers[1], c.peers[2]
	a.put(t, "k", "1")
	c.sameState()
	origin := a.ClusterID()
	agreed := c.agree(b)
	o := c.offline(b)
	c.beginAgreed(b, o.Store, o, agreed)
	c.start(b)
	c.restartReplaced(a)
	c.restartReplaced(d)
	c.allVote(3)
	b.put(t, "later", "1")
	c.stop(a)
	if err := os.RemoveAll(a.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	was := &Offline{Cluster: origin, Members: o.Members}
	c.begin(a, o.Store, was, was.Successor(Contained{Cluster: origin, Index: o.LastIndex}, false))
	c.start(a)
	c.until("the restored peer is the leader", a.IsLeader)
	c.waitForSplitBrain(a, b, d)
	requireNotReplaced(t, b, d)
	if yields, _ := a.MustYield(); !yields {
		t.Error("both clusters serve, want the smaller one to yield")
	}
	if yields, _ := b.MustYield(); yields {
		t.Error("the larger cluster yields, want it to serve")
	}
	if err := a.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(a)
	c.allVote(3)
	if a.get(t, "later") != "1" {
		t.Error("the peer lacks the larger cluster's write, want later=1")
	}
}
