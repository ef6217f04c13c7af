package raftfsm

import (
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// withoutFallback disables the busy timeout and the library's timers, so that only a detected failure causes an election.
func withoutFallback(c *Config) { c.faults.busyTimeout = time.Hour }

// awaitProbes waits until every peer has a probe connection to every other.
func (c *cluster) awaitProbes() {
	c.t.Helper()
	for _, p := range c.peers {
		for _, other := range c.peers {
			c.until("the probe is connected", func() bool { return p == other || p.detector.hostAnswers(other.id) })
		}
	}
}

// crash stops a peer without a leadership transfer.
func (c *cluster) crash(p *peer) {
	c.net.isolate(p.id, true, c.peers)
	c.stop(p)
	c.net.isolate(p.id, false, c.peers)
}

// dropPackets makes the kernel discard all that arrives on a peer's connections, and refuses new ones.
func (c *cluster) dropPackets(p *peer) {
	c.net.mu.Lock()
	for _, other := range c.peers {
		c.net.cut[link(p.id, other.id)] = true
	}
	c.net.mu.Unlock()
	dropAll := unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	p.peers.streams.mu.Lock()
	defer p.peers.streams.mu.Unlock()
	for conn := range p.peers.streams.conns {
		raw, err := conn.(syscall.Conn).SyscallConn()
		if err != nil {
			c.t.Fatal(err)
		}
		_ = raw.Control(func(fd uintptr) { // A closed connection needs no filter.
			err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &dropAll)
		})
		if errors.Is(err, unix.EPERM) {
			prerequisite.Missing(c.t, "root, to attach a filter to a TCP socket: %v", err)
		} else if err != nil {
			c.t.Error(err)
		}
	}
}

func TestFailureDetector_ReplacesFailedLeader(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*cluster, *peer){
		"closed connections": func(c *cluster, p *peer) { c.net.isolate(p.id, true, c.peers) },
		"dropped packets":    (*cluster).dropPackets,
		"hung disk":          func(c *cluster, p *peer) { c.t.Cleanup(p.storage.disk.begin("test")) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3, func(c *Config) { withoutFallback(c); c.DiskDeadline = time.Hour })
			c.awaitProbes()
			old, others := c.leader(), c.followers()
			began := time.Now()
			fail(c, old)
			c.until("the old leader steps down", func() bool { return old.raft.State() != raft.Leader })
			steppedDown := time.Since(began)
			c.until("another peer leads", func() bool { return others[0].IsLeader() || others[1].IsLeader() })
			t.Logf("stepped down after %v, replaced after %v", steppedDown, time.Since(began))
			others[0].put(t, "key", "value")
		})
	}
}

func TestFailureDetector_KeepsBusyLeaderAndItsLeases(t *testing.T) {
	t.Parallel()
	reads := &gate{}
	var stalled atomic.Bool
	c := newCluster(t, 3, func(c *Config) {
		withoutFallback(c)
		c.DiskStall = time.Hour
		c.faults.now = func() time.Time {
			if stalled.Load() {
				return time.Now().Add(time.Hour)
			}
			return time.Now()
		}
		inner := c.faults.conn
		c.faults.conn = func(conn net.Conn, peer PeerID) net.Conn { return &heldConn{inner(conn, peer), reads} }
	})
	c.awaitProbes()
	leader := c.leader()
	term := leader.raft.CurrentTerm()
	if _, err := leader.Grant(c.ctx(), 7, 600); err != nil {
		t.Fatal(err)
	}

	resume := reads.close()
	defer resume()
	awaitSilence := func(timeouts time.Duration) {
		for _, p := range c.followers() {
			c.until("the leader is silent", func() bool { return p.raft.sinceLeaderContact() > timeouts*p.env.cfg.HeartbeatTimeout })
		}
	}
	awaitSilence(2)
	stalled.Store(true) // The lease runs out during the stall.
	leader.leases.kick()
	awaitSilence(4)
	for _, p := range c.peers {
		c.until("the peer waits", p.detector.waitsForBusyPeer)
		if p.MayBePartitioned(c.ctx()) {
			t.Errorf("%s takes busy peers for a partition", p.cfg.Name)
		}
	}
	if _, _, err := leader.leases.restart(7); err != nil {
		t.Errorf("renew the lease at the end of the stall: %v", err)
	}
	resume()

	for _, p := range c.peers {
		p.put(t, "key", "value")
		if gotLeader, gotTerm := p.Leader(); gotLeader != leader.id || gotTerm != term {
			t.Errorf("%s: got leader %v in term %d, want %v in term %d", p.cfg.Name, gotLeader, gotTerm, leader.id, term)
		}
	}
}

func TestMayBeSlow_NeedsALeaderAndARecentRead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	p := c.followers()[0]
	p.reads.lastSuccess.Store(new(time.Now().Add(-slowReadWindow)))
	if p.MayBeSlow() {
		t.Error("without a recent read: got true, want false")
	}
	c.until("a read has completed", func() bool { return p.ReadIndex(c.ctx()) == nil && p.MayBeSlow() })
	c.net.isolate(p.id, true, c.peers)
	c.until("the leader is lost", func() bool { return p.lead.current().id == 0 })
	if p.MayBeSlow() {
		t.Error("without a leader: got true, want false")
	}
}

func TestMayBePartitioned_SlowOrUnreachableHosts(t *testing.T) {
	t.Parallel()
	reads := &gate{}
	c := newCluster(t, 3, func(c *Config) {
		withoutFallback(c)
		inner := c.faults.conn
		c.faults.conn = func(conn net.Conn, peer PeerID) net.Conn { return &heldConn{inner(conn, peer), reads} }
	})
	c.awaitProbes()
	p := c.followers()[0]
	defer reads.close()()
	if p.MayBePartitioned(c.ctx()) {
		t.Error("with slow peers: got true, want false")
	}
	c.dropPackets(p)
	c.until("unreachable hosts count as a partition", func() bool { return p.MayBePartitioned(c.ctx()) })
}

func TestCampaign_RepeatedLeaderCrashes(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " peers"), func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, size, withoutFallback)
			for round := range 3 {
				old := c.leader()
				began := time.Now()
				c.crash(old)
				c.leader().put(t, "round", fmt.Sprint(round))
				t.Logf("term %d after %v", c.leader().raft.CurrentTerm(), time.Since(began))
				c.start(old)
				c.sameState()
			}
		})
	}
}

func TestCampaign_FollowerWithoutLeaderKeepsItsTerm(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	c.awaitProbes()
	leader, followers := c.leader(), c.followers()
	term := leader.raft.CurrentTerm()
	preVotes := make(chan raft.Observation, 3)
	followers[1].raft.RegisterObserver(raft.NewObserver(preVotes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.RequestPreVoteRequest)
		return ok
	}))
	c.net.set(leader.id, followers[0].id, true)
	c.until("the follower has asked for pre-votes", func() bool { return len(preVotes) == cap(preVotes) })
	if got := followers[0].raft.CurrentTerm(); got != term || !leader.IsLeader() {
		t.Errorf("got term %d, want the leader of term %d to stay", got, term)
	}
}

func TestCampaign_OneRequestAtATimeToASlowVoter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	candidate, slow := c.followers()[0], c.followers()[1]
	connections := func() int {
		slow.peers.streams.mu.Lock()
		defer slow.peers.streams.mu.Unlock()
		return len(slow.peers.streams.conns)
	}
	slow.peers.trans.delivering.Lock()
	defer slow.peers.trans.delivering.Unlock()
	const rounds = 40
	before := connections()
	for range rounds {
		go candidate.detector.campaign.preVote(candidate.raft.CurrentTerm())
	}
	for range 20 { // These writes give the requests time to connect.
		candidate.put(t, "key", "value")
	}
	if got := connections() - before; got >= rounds/2 {
		t.Errorf("%d pre-votes opened %d connections, want them to share one", rounds, got)
	}
}

// Each peer has voted for itself, and the one with the longest log is several terms behind.
func TestCampaign_RecoversFromFailedElections(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	old, followers := c.leader(), c.followers()
	c.net.isolate(followers[0].id, true, c.peers)
	old.put(t, "key", "value")
	c.net.isolate(old.id, true, c.peers)
	for _, p := range []*peer{followers[0], followers[0], followers[0], followers[1]} {
		p.peers.trans.startElection(func() bool { return true })
		p.peers.trans.awaitMainLoop()
	}
	c.net.set(followers[0].id, followers[1].id, false)
	c.until("the peer with the longest log leads", followers[1].IsLeader)
}

// The library keeps the loser of an election in the state Candidate until its own timeout, which must have no effect.
func TestCampaign_LoserServesAndTakesOver(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	old, followers := c.leader(), c.followers()
	loser, winner := followers[0], followers[1]
	old.put(t, "before", "value")
	c.sameState()
	c.net.isolate(loser.id, true, c.peers)
	loser.peers.trans.startElection(func() bool { return true })
	winner.peers.trans.startElection(func() bool { return true })
	c.until("the other candidate leads", winner.IsLeader)
	c.net.isolate(loser.id, false, c.peers)
	c.until("the loser knows the leader", func() bool {
		_, leader := loser.raft.LeaderWithID()
		return string(leader) == winner.id.String()
	})
	t.Logf("the loser is a %v", loser.raft.State())

	// Every write now needs the loser, and only the loser can win the next election.
	c.net.isolate(old.id, true, c.peers)
	loser.put(t, "through the loser", "value")
	c.net.isolate(winner.id, true, c.peers)
	c.net.set(loser.id, old.id, false)
	c.until("the loser leads", loser.IsLeader)
}

func TestLocalRPC_Transitions(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	p := c.leader()
	trans, term := p.peers.trans, p.raft.CurrentTerm()
	yes, no := func() bool { return true }, func() bool { return false }
	expect := func(step string, wantTerm uint64, wantState raft.RaftState) {
		t.Helper()
		trans.awaitMainLoop()
		leader, _ := p.raft.LeaderWithID()
		if gotTerm, gotState := trans.role(); gotTerm != wantTerm || gotState != wantState || (leader != "") != (wantState == raft.Leader) {
			t.Fatalf("%s: got %v in term %d with leader %q, want %v in term %d", step, gotState, gotTerm, leader, wantState, wantTerm)
		}
	}
	trans.forgetLeader(term, no)
	trans.startElection(no)
	trans.forgetLeader(term-1, yes)
	expect("false conditions and an earlier term", term, raft.Leader)
	c.net.isolate(p.id, true, c.peers)
	trans.forgetLeader(term, yes)
	expect("step down", term, raft.Follower)
	trans.startElection(yes)
	expect("first election", term+1, raft.Candidate)
	trans.startElection(yes)
	expect("second election", term+3, raft.Candidate)
}

func TestReplication_PausesWhileFollowerIsDown(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, withoutFallback)
	leader, follower := c.leader(), c.followers()[0]
	failures := func() int {
		leader.peers.trans.mu.Lock()
		defer leader.peers.trans.mu.Unlock()
		return leader.peers.trans.failures[raft.ServerID(follower.id.String())]
	}
	c.stop(follower)
	c.until("the follower has been down for a while", func() bool {
		leader.put(t, "key", "value")
		return failures() > maxPooledConnections && time.Since(leader.peers.trans.lastContact(follower.id)) > time.Second
	})
	if got, want := failures(), maxPooledConnections+1; got != want {
		t.Errorf("got %d failed requests, want %d", got, want)
	}
	c.start(follower)
	c.sameState()
}

func TestDiskWatch_PausedProcessIsNoStall(t *testing.T) {
	w := newDiskWatch(&Config{Dir: t.TempDir(), Logger: quiet(t), DiskStall: time.Minute, DiskDeadline: time.Hour}, nil)
	defer w.begin("test")()
	resumed := time.Now().Add(2 * time.Minute)
	if w.check(resumed, 2*time.Minute); w.stalled.Load() {
		t.Error("a pause of the process counts as a stall of the disk")
	}
	if w.check(resumed.Add(2*time.Minute), 0); !w.stalled.Load() {
		t.Error("a call that still hangs after the pause does not count as a stall")
	}
	if w.check(resumed.Add(10*time.Minute), time.Hour); !w.stalled.Load() {
		t.Error("a lasting lack of CPU hides a hung disk")
	}
}

func TestDiskWatch_PausedProcessDoesNotExit(t *testing.T) {
	var fatal error
	w := newDiskWatch(&Config{Dir: t.TempDir(), Logger: quiet(t), DiskDeadline: time.Minute}, func(err error) { fatal = err })
	defer w.begin("test")()
	resumed := time.Now().Add(2 * time.Minute)
	if w.check(resumed, 2*time.Minute); fatal != nil {
		t.Errorf("after a pause of the process: got %v, want no error", fatal)
	}
	if w.check(resumed.Add(10*time.Minute), time.Hour); fatal == nil {
		t.Error("got no error, want one although the lack of CPU lasts")
	}
}
