package raftfsm

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/store"
)

// recoverCutOff makes a peer that was cut off from the others, which go on and
// acknowledge a write, the first of a new cluster with what it holds, and plugs the
// cable in again.
func recoverCutOff(c *cluster) (a, b, d *peer) {
	c.t.Helper()
	a, b, d = c.peers[0], c.peers[1], c.peers[2]
	a.put(c.t, "before", "1")
	c.sameState()
	c.net.isolate(a.id, true, c.peers)
	c.until("the others have a leader of their own", func() bool { return b.IsLeader() || d.IsLeader() })
	b.put(c.t, "k", "acknowledged")
	c.until("both have it", func() bool { return b.get(c.t, "k") != "" && d.get(c.t, "k") != "" })
	c.stop(a)
	o := c.offline(a)
	c.beginFrom(a, o.Store, o)
	c.start(a)
	c.until("the new cluster leads", a.IsLeader)
	a.put(c.t, "mine", "1")
	c.net.isolate(a.id, false, c.peers)
	return a, b, d
}

// meet waits until each of the peers knows that another cluster lives.
func (c *cluster) meet(peers ...*peer) {
	c.t.Helper()
	c.until("both clusters know of each other", func() bool {
		for _, p := range peers {
			if p.up && len(p.Rivals()) == 0 {
				return false
			}
		}
		return true
	})
}

// unharmed fails when a peer has given up its cluster.
func unharmed(t *testing.T, peers ...*peer) {
	t.Helper()
	for _, p := range peers {
		select {
		case err := <-p.fatal:
			t.Fatalf("%s ended: %v", p.cfg.Name, err)
		default:
		}
	}
}

// `controld recover` on a peer that was only cut off, then the cable back: the majority
// that went on all along loses nothing, and the operator has the new cluster follow it.
func TestALivingMajorityIsNotOverruled(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := recoverCutOff(c)
	c.meet(a, b, d)
	unharmed(t, a, b, d)
	if back, looked := a.StepsBack(); !back || !looked {
		t.Error("the new cluster serves beside the living one")
	}
	if back, _ := b.StepsBack(); back {
		t.Error("the living cluster steps back")
	}
	if r := a.Rivals()[0]; r.Cluster != b.ClusterID() || r.Replaces || !r.Serves || !r.Takes || r.Address == "" {
		t.Errorf("the new cluster sees %+v", r)
	}
	if r := b.Rivals()[0]; r.Cluster != a.ClusterID() || !r.Replaces || r.Peer != a.id || r.Name != "p0" {
		t.Errorf("the living one sees %+v", r)
	}
	old := b.ClusterID()
	if err := a.Follow(old + 1); !errors.Is(err, ErrNoRival) {
		t.Errorf("to follow nobody: %v", err)
	}
	if err := a.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(a)
	c.allVote(3)
	if a.ClusterID() != old || a.get(t, "k") != "acknowledged" || a.get(t, "mine") != "" {
		t.Errorf("cluster %x holds k=%q mine=%q", a.ClusterID(), a.get(t, "k"), a.get(t, "mine"))
	}
	if aside, err := PutAside(a.cfg.Dir); len(aside) != 2 {
		t.Errorf("kept: %v, %v", aside, err)
	}
}

// The operator may also give up the majority, on each of its peers. The first that goes
// takes the majority with it; the other one holds what the new cluster lacks and stays.
func TestAMajorityGivesUpByCommandOnly(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := recoverCutOff(c)
	c.meet(a, b, d)
	if err := b.Follow(a.ClusterID()); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(b)
	c.until("one follows", func() bool { return len(a.Members()) == 2 && b.ClusterID() == a.ClusterID() })
	seen := time.Now()
	c.until("the last one is asked again", func() bool { r := d.Rivals(); return len(r) > 0 && r[0].Seen.After(seen) })
	unharmed(t, d)
	if back, _ := a.StepsBack(); back {
		c.until("nobody has the better right any more", func() bool { back, _ := a.StepsBack(); return !back })
	}
	if err := d.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(d)
	c.allVote(3)
	if d.get(t, "mine") != "1" || d.get(t, "k") != "" {
		t.Error("they do not hold the state of the new cluster")
	}
}

// Power is back after a stop of the whole site, and one peer was recovered meanwhile: the
// others boot one by one. One that has nothing more follows by itself, also one whose
// cluster has no leader; one that has an entry more does not.
func TestWhoHasNothingMoreFollows(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	a, b, d := c.peers[0], c.peers[1], c.peers[2]
	a.put(t, "k", "1")
	c.sameState()
	c.stop(d) // holds less
	a.put(t, "k", "2")
	c.until("both have it", func() bool { return b.get(t, "k") == "2" })
	c.stop(a)
	c.stop(b) // holds as much, or more: who led last
	oa, ob := c.offline(a), c.offline(b)
	best, other := a, b
	if ob.LastTerm > oa.LastTerm || ob.LastTerm == oa.LastTerm && ob.LastIndex > oa.LastIndex {
		best, other, oa = b, a, ob
	}
	c.beginFrom(best, oa.Store, oa)
	c.start(best)
	c.start(other)
	c.restartReplaced(other)
	c.until("it votes", func() bool { return len(best.Expected()) == 1 })
	c.start(d)
	c.restartReplaced(d)
	c.allVote(3)
	if d.get(t, "k") != "2" {
		t.Error("the state is another one")
	}
}

// A snapshot is restored where the cluster could not agree. A peer that comes back alone,
// with entries that are not in the snapshot, keeps them until an operator decides.
func TestAPeerWithMoreThanTheSnapshotStays(t *testing.T) {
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
	c.meet(a, b)
	unharmed(t, b)
	if back, looked := a.StepsBack(); back || !looked {
		t.Errorf("it steps back for a peer without a majority: %t, %t", back, looked)
	}
}

// A cluster was restored while the old hosts were off, and has served ever since. They are
// switched on again, all at once, and could go on where they had stopped: they do not, and
// keep what they have.
func TestOldHostsDoNotPushTheNewClusterAside(t *testing.T) {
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
	c.until("it leads and lives", func() bool { return a.IsLeader() && a.rivals.life.now() > 0 })
	a.rivals.life.mu.Lock()
	a.rivals.life.since = time.Now().Add(-time.Hour)
	a.rivals.life.mu.Unlock()
	c.net.set(a.id, b.id, true)
	c.net.set(a.id, d.id, true)
	c.start(b)
	c.start(d)
	c.until("the old hosts have a leader", func() bool { return b.IsLeader() || d.IsLeader() })
	c.net.set(a.id, b.id, false)
	c.net.set(a.id, d.id, false)
	c.meet(a, b, d)
	unharmed(t, b, d)
	roles := func() { // a peer that was just started does not decide when it is first asked
		t.Helper()
		c.until("the old hosts step back, and the new one serves", func() bool {
			for p, want := range map[*peer]bool{a: false, b: true, d: true} {
				if back, _ := p.StepsBack(); back != want {
					return false
				}
			}
			return true
		})
	}
	roles()
	// The new cluster restarts, and the old hosts do: that changes nothing.
	c.stop(a)
	c.stop(b)
	c.start(b)
	c.start(a)
	seen := time.Now()
	c.until("they have met again", func() bool {
		for _, p := range c.peers {
			if r := p.Rivals(); len(r) == 0 || r[0].Seen.Before(seen) {
				return false
			}
		}
		return true
	})
	roles()
	// While it lives the old cluster cannot be told to stay; when it is gone for good, it can.
	if err := b.Follow(b.ClusterID()); err == nil || !strings.Contains(err.Error(), "lives") {
		t.Errorf("both clusters are to serve: %v", err)
	}
	c.stop(a)
	b.rivals.mu.Lock()
	clear(b.rivals.all)
	b.rivals.mu.Unlock()
	if back, _ := b.StepsBack(); !back || len(b.Rivals()) != 1 {
		t.Errorf("it forgot the other cluster: %+v", b.Rivals())
	}
	if err := b.Follow(b.ClusterID()); err != nil {
		t.Fatal(err)
	}
	if back, _ := b.StepsBack(); back {
		t.Error("it does not serve when it is told to")
	}
}

// Peers that restart one after the other do not make their cluster a young one; all at once
// they do.
func TestALifetimeOutlivesRestarts(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.hasLived(time.Hour)
	for _, p := range c.peers {
		c.stop(p)
		c.start(p)
		c.until("it has taken over the lifetime", func() bool { return p.rivals.life.now() > time.Hour })
	}
	for _, p := range c.peers {
		c.stop(p)
	}
	for _, p := range c.peers {
		c.start(p)
	}
	c.until("the cluster lives", func() bool { return c.peers[0].rivals.life.now() > 0 })
	if l := c.peers[0].rivals.life.now(); l > time.Hour {
		t.Errorf("after a stop of all it has lived for %v", l)
	}
}

// A peer's state is lost, and a snapshot from before an earlier restore is restored there:
// the clusters are siblings. They know of each other, one of them serves, and one command
// ends it.
func TestSiblingsMeet(t *testing.T) {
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
	c.until("it leads", a.IsLeader)
	c.meet(a, b, d)
	unharmed(t, b, d)
	if back, _ := a.StepsBack(); !back {
		t.Error("both clusters serve")
	}
	if back, _ := b.StepsBack(); back {
		t.Error("the greater one steps back")
	}
	if err := a.Follow(0); err != nil {
		t.Fatal(err)
	}
	c.restartReplaced(a)
	c.allVote(3)
	if a.get(t, "later") != "1" {
		t.Error("it does not hold what the others do")
	}
}

// A peer of commit 83773f7 gives itself up to whoever names its cluster: only one that
// agreed is named to it. What it asks is judged as everybody's claim is.
func TestOldVersionsMeetNewOnes(t *testing.T) {
	c := newCluster(t, 3, nil)
	a, b := c.peers[0], c.peers[1]
	old := a.ClusterID()
	ctx := c.ctx()
	ask := func(cl claim) claimAnswer {
		t.Helper()
		// Only the old protocol is offered, as by the old version.
		conn, untrack, err := a.streams.connect(ctx, b.id, b.cfg.AdvertisePeer, protoReplaced)
		if err != nil {
			t.Fatal(err)
		}
		defer untrack()
		defer conn.Close()
		s := &streams{self: a.id, cluster: func() uint64 { return cl.Cluster }}
		answer, err := s.tellOld(conn, b.id, cl.Replaced)
		if err != nil {
			t.Fatal(err)
		}
		return answer
	}
	if got := ask(claim{side: side{Cluster: 5, Replaced: []uint64{old}}}); got.Code != expectedAlive {
		t.Errorf("a majority answers %d", got.Code)
	}
	if got := ask(claim{side: side{Cluster: 5, Replaced: []uint64{6}}}); got.Code != helloWrongCluster {
		t.Errorf("a cluster of another origin is answered %d", got.Code)
	}
	unharmed(t, b)
	if err := a.Agree(ctx, 5); err != nil {
		t.Fatal(err)
	}
	if got := ask(claim{side: side{Cluster: 5, Replaced: []uint64{old}}}); got.Code != expectedReplaced {
		t.Errorf("after the agreement: %d", got.Code)
	}
	if err := <-b.fatal; !errors.Is(err, ErrReplaced) {
		t.Error(err)
	}
}
