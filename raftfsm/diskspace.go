package raftfsm

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// A leader with a full disk would refuse writes that the other peers could store, so it transfers the leadership to a
// peer with free space. If too few voters have space to commit anything, writes are refused immediately instead of
// timing out. Both conditions clear automatically.

const (
	diskSpaceCheckInterval = time.Second
	// leadershipTransferInterval is the minimum time between attempts to transfer the leadership.
	leadershipTransferInterval = 10 * time.Second
)

// diskSpaceMonitor watches the free disk space of all voters while this peer is the leader.
type diskSpaceMonitor struct {
	env           *nodeEnv
	storage       *raftStorage
	leadership    *leadTracker
	members       *membership
	clusterStatus func(context.Context) Status // queries all members
	slowDisk      *slowDiskMonitor             // shares the results of clusterStatus

	quorumOutOfSpace atomic.Bool // too few voters have free space
}

// refusesWrites reports whether this peer, as the leader, refuses new writes for lack of disk space.
func (r *diskSpaceMonitor) refusesWrites() bool {
	return r.storage.disk.full.Load() || r.quorumOutOfSpace.Load()
}

// quorumLacksSpace reports whether some voters have full disks and the remaining reachable voters are not a quorum. It
// also describes the voters with full disks.
func quorumLacksSpace(peers []PeerStatus) (quorumFull bool, full []string) {
	voters, withSpace := 0, 0
	for _, p := range peers {
		if !p.Member.Voter {
			continue
		}
		voters++
		switch {
		case p.DiskFull:
			full = append(full, fmt.Sprintf("%s (%d MiB free)", p.Member.Name, p.DiskFree>>20))
		case p.Reachable:
			withSpace++
		}
	}
	return len(full) > 0 && withSpace < voters/2+1, full
}

func (r *diskSpaceMonitor) run() {
	var tried time.Time
	for {
		select {
		case <-r.env.stop:
			return
		case <-time.After(diskSpaceCheckInterval):
		}
		var peers []PeerStatus
		if r.leadership.isLeader() || r.slowDisk.needsPeers() {
			peers = r.clusterStatus(r.env.ctx).Peers
		}
		r.slowDisk.check(peers)
		if r.leadership.readyTerm() == 0 {
			r.quorumOutOfSpace.Store(false)
			continue
		}
		quorumFull, full := quorumLacksSpace(peers)
		if was := r.quorumOutOfSpace.Swap(quorumFull); quorumFull && !was {
			r.env.log.Error("too few peers have disk space for the log: no writes are accepted; free some space", "full", strings.Join(full, ", "))
		} else if was && !quorumFull {
			r.env.log.Info("enough peers have disk space again: writes are accepted")
		}
		if r.storage.disk.full.Load() && time.Since(tried) >= leadershipTransferInterval {
			if to := voterWithMostSpace(peers, r.env.id, r.env.cfg.MinFreeBytes); to != 0 {
				tried = time.Now()
				r.transferLeadership(to)
			}
		}
	}
}

// voterWithMostSpace returns the other reachable voter with the most free space, or 0 if none has enough. It requires a
// margin, so that the new leader does not transfer the leadership back soon.
func voterWithMostSpace(peers []PeerStatus, self PeerID, minFree int64) PeerID {
	var to PeerID
	most := minFree + minFree/4
	for _, p := range peers {
		if p.Member.ID != self && p.Member.Voter && p.Reachable && p.DiskFree >= most {
			to, most = p.Member.ID, p.DiskFree+1
		}
	}
	return to
}

func (r *diskSpaceMonitor) transferLeadership(to PeerID) {
	ctx, cancel := context.WithTimeout(r.env.ctx, r.env.cfg.RequestTimeout)
	defer cancel()
	r.env.log.Warn("this peer's disk is full: transferring the leadership to a peer with free space", "to", to.String())
	if err := r.members.changeHere(ctx, memberOp{Op: "transfer", Member: Member{ID: to}}); err != nil && !r.env.stopping() {
		r.env.log.Warn("cannot transfer the leadership away from the full disk; retrying", "error", err)
	}
}
