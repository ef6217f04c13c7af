package raftfsm

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// minBusyTimeout is the least time for which a peer may be silent while its process exists and its host is reachable.
	// It is below the request timeout, and leaves a new leader the time to fence a frozen host without delay.
	minBusyTimeout = 5 * time.Second
	// linkSyncInterval is how often a follower checks for new members.
	linkSyncInterval = 2 * time.Second
	// busyMemory is how long after a wait for a busy peer a failed read is still blamed on that peer.
	busyMemory = 2 * time.Second
)

// busyTimeout returns the silence after which a peer counts as failed even if it may only be busy.
func (c *Config) busyTimeout() time.Duration {
	if c.faults.busyTimeout != 0 {
		return c.faults.busyTimeout
	}
	return max(minBusyTimeout, 2*c.HeartbeatTimeout)
}

// libraryTimeout returns the heartbeat and lease timeout of hashicorp/raft. Those timers are only a fallback,
// because the failure detector acts before them.
func (c *Config) libraryTimeout() time.Duration { return c.busyTimeout() + c.ElectionTimeout }

// failureDetector decides when a follower gives up its leader, and when a leader that lacks a quorum steps down. A silent
// peer has failed after the configured timeout, or after busyTimeout if its probe shows that it may only be busy. These
// decisions affect only availability: Raft is safe under any timing. See decision 0037.
type failureDetector struct {
	env      *nodeEnv
	raft     *raftServer
	peers    *peerNetwork
	storage  *raftStorage
	lead     *leadTracker
	links    *peerLinks
	campaign *campaigner
	active   func() bool // reports whether this peer takes part in elections

	timer        *time.Timer
	lastBusyWait atomic.Pointer[time.Time]

	// The leader and the term at the last check, and when they were first seen.
	leader raft.ServerID
	term   uint64
	since  time.Time
}

func (d *failureDetector) run() {
	defer d.timer.Stop()
	resync := time.NewTicker(linkSyncInterval)
	defer resync.Stop()
	for {
		changed := d.lead.current().changed
		d.timer.Reset(d.check())
		select {
		case <-d.env.stop:
			return
		case result := <-d.campaign.results:
			d.campaign.finishPreVote(result)
		case <-changed:
		case <-d.timer.C:
		case <-resync.C:
		}
	}
}

// onHeartbeat postpones the next check, so that a follower with a healthy leader needs no wake-ups for it.
func (d *failureDetector) onHeartbeat() { d.timer.Reset(d.env.cfg.HeartbeatTimeout / 2) }

// pollInterval is the time between checks while a peer is silent.
func (d *failureDetector) pollInterval() time.Duration {
	return min(d.env.cfg.HeartbeatTimeout/16, maxHeartbeatInterval)
}

// check acts on the current state and returns the time until the next check.
func (d *failureDetector) check() time.Duration {
	if !d.active() {
		return d.env.cfg.HeartbeatTimeout / 4
	}
	d.links.sync()
	term := d.raft.CurrentTerm()
	_, leader := d.raft.LeaderWithID()
	if leader != d.leader || term != d.term {
		d.leader, d.term, d.since = leader, term, time.Now()
		d.campaign.onTermOrLeaderChange(leader != "")
		if leader != "" {
			d.campaign.decidedTerm.Store(term)
		}
	}
	switch {
	case d.raft.leadsIn(term):
		d.links.sendHeartbeats(term)
		return d.checkQuorum()
	case leader != "":
		return d.checkLeader()
	}
	return d.campaign.startIfDue(term)
}

func (d *failureDetector) checkLeader() time.Duration {
	timeout := d.env.cfg.HeartbeatTimeout
	now := time.Now()
	contact := latest(d.since, d.raft.LastContact())
	silence := now.Sub(contact)
	if silence < timeout/2 {
		return timeout/2 - silence
	}
	id, _ := ParsePeerID(string(d.leader)) // An invalid ID has no probe.
	busy := d.mayBeBusy(id, now, contact, func(s peerState) bool { return s.Leader == id && !s.DiskStalled })
	switch {
	case silence < timeout:
	case busy:
		d.recordBusyWait("the leader is slow but its host is reachable; delaying the election")
	case d.peers.trans.forgetLeader(d.term, func() bool { return !d.raft.LastContact().After(contact) && !d.raft.leadsIn(d.term) }):
		d.env.log.Warn("the leader has failed", "leader", id.String(), "silence", silence.Round(time.Millisecond))
		d.leader = ""
		d.campaign.onLeaderFailure()
		return 0
	}
	return d.pollInterval()
}

func (d *failureDetector) checkQuorum() time.Duration {
	timeout := d.env.cfg.LeaderLeaseTimeout
	now := time.Now()
	contact := func(id PeerID) time.Time { return latest(d.since, d.peers.trans.lastContact(id)) }
	if d.raft.hasQuorum(func(id PeerID) bool { return now.Sub(contact(id)) < timeout/2 }) {
		return min(timeout/3, maxHeartbeatInterval)
	}
	responsive := func(id PeerID) bool { return now.Sub(contact(id)) < timeout }
	reachable := d.raft.hasQuorum(func(id PeerID) bool {
		return d.mayBeBusy(id, now, contact(id), func(s peerState) bool { return s.Term <= d.term && !s.Apart }) || responsive(id)
	})
	switch {
	case d.raft.hasQuorum(responsive):
	case reachable && !d.storage.disk.stalled.Load():
		d.recordBusyWait("heartbeats are late but a quorum of hosts is reachable; keeping the leadership")
	case d.peers.trans.forgetLeader(d.term, func() bool { return !d.raft.hasQuorum(responsive) }):
		d.env.log.Warn("stepped down after losing contact with a quorum", "term", d.term)
	}
	return d.pollInterval()
}

func (d *failureDetector) mayBeBusy(id PeerID, now, contact time.Time, working func(peerState) bool) bool {
	probe := d.links.probe(id)
	return probe != nil && now.Sub(contact) < d.env.cfg.busyTimeout() && probe.mayBeBusy(contact, working)
}

// hostAnswers sends a probe to a member, and reports whether its kernel has acknowledged the earlier ones in time.
func (d *failureDetector) hostAnswers(id PeerID) bool {
	probe := d.links.probe(id)
	return probe != nil && probe.mayBeBusy(time.Now(), func(peerState) bool { return true })
}

// isBusy reports whether a member that has missed a deadline is more likely slow than failed. hostAnswers must have sent it
// a probe before.
func (d *failureDetector) isBusy(id PeerID) bool {
	probe := d.links.probe(id)
	return probe != nil && d.hostAnswers(id) && !probe.overdue()
}

// recordBusyWait logs the message once for each period of waiting.
func (d *failureDetector) recordBusyWait(message string) {
	if !d.waitsForBusyPeer() {
		d.env.log.Warn(message, "limit", d.env.cfg.busyTimeout())
	}
	d.lastBusyWait.Store(new(time.Now()))
}

// waitsForBusyPeer reports whether this peer is waiting for a busy leader or quorum, or has just done so.
func (d *failureDetector) waitsForBusyPeer() bool {
	last := d.lastBusyWait.Load()
	return last != nil && time.Since(*last) < busyMemory
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
