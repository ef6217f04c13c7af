package raftfsm

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// maxSlowDiskCooldown bounds the pause between two transfers away from a slow disk.
const maxSlowDiskCooldown = 30 * time.Minute

// slowDiskMonitor compares this peer's disk with those of the other voters. Every commit waits for the leader's disk, so
// a leader with the only slow disk transfers the leadership. If the other disks are slow too, it stays.
type slowDiskMonitor struct {
	env        *nodeEnv
	storage    *raftStorage
	leadership *leadTracker
	members    *membership

	outlier atomic.Bool // a quorum of other voters has much faster disks

	// The cooldown doubles while the disk stays slow, because the other peers may have a reason to hand the leadership back.
	cooldown     time.Duration
	lastTransfer time.Time
}

// needsPeers reports whether check needs the status of the members.
func (m *slowDiskMonitor) needsPeers() bool {
	own := m.storage.disk.report()
	return own.Slow || own.Wait >= slowAppend || m.leadership.current().self
}

// check acts on the status of the members. Only one goroutine may call it.
func (m *slowDiskMonitor) check(peers []PeerStatus) {
	own := m.storage.disk.report()
	faster := fasterQuorum(peers, m.env.id, own)
	m.storage.disk.setQuorumWait(quorumDiskWait(peers, m.env.id))
	m.outlier.Store(faster != nil)
	if !own.Slow {
		m.cooldown = 0
	}
	to := voterWithMostSpace(faster, m.env.id, m.env.cfg.MinFreeBytes)
	if to == 0 || !m.leadership.isLeader() || time.Since(m.lastTransfer) < m.cooldown {
		return
	}
	ctx, cancel := context.WithTimeout(m.env.ctx, m.env.cfg.RequestTimeout)
	defer cancel()
	m.env.log.Warn("this peer's disk is slow: transferring the leadership to a peer with a faster disk", "latency", own.Latency, "to", to.String())
	if err := m.members.changeHere(ctx, memberOp{Op: "transfer", Member: Member{ID: to}}); err != nil && !m.env.stopping() {
		m.env.log.Warn("cannot transfer the leadership away from the slow disk; retrying", "error", err)
	}
	m.lastTransfer, m.cooldown = time.Now(), min(max(2*m.cooldown, leadershipTransferInterval), maxSlowDiskCooldown)
}

// CheckDisk returns an error if clients should use another peer: this peer is a follower whose log appends take
// Config.DiskSlow or longer, and a quorum of other voters is much faster. It does not block.
func (n *Node) CheckDisk() error {
	latency := n.storage.disk.report().Latency
	if !n.slowDisk.outlier.Load() || latency < n.env.cfg.DiskSlow || n.lead.current().self {
		return nil
	}
	return fmt.Errorf("a write to this peer's disk takes %v, and the other peers are faster", latency.Round(time.Millisecond))
}
