package raftfsm

import (
	"time"

	"github.com/hashicorp/raft"
)

// wireComponents creates the components in dependency order and connects the state machine to them. It does no I/O. A component
// holds only components that were created before it, and reaches later ones through callbacks.
//
// markFile and stored come from readWatermark. left lists the clusters that this peer has left.
func (n *Node) wireComponents(markFile *sealedFile, stored watermark, left []uint64) {
	onLead := func(term uint64) { n.leases.lead(term) }
	noSpace := func() bool { return n.diskSpace.refusesWrites() }
	active := func() bool { return n.rejoin.active.Load() }

	n.fsm = newFSM(n.env.cfg.Store, n.env.id, n.env.boot)
	n.raft = &raftServer{env: n.env, fsm: n.fsm}
	n.peers = newPeerNetwork(n.env, n.fsm, n.raft)
	n.lead = newLeadTracker(n.env, n.raft, onLead)
	n.detector = &failureDetector{
		env: n.env, raft: n.raft, peers: n.peers, storage: n.storage, lead: n.lead,
		links:    &peerLinks{env: n.env, raft: n.raft, peers: n.peers, byID: map[PeerID]*peerLink{}},
		campaign: &campaigner{env: n.env, raft: n.raft, peers: n.peers, storage: n.storage, results: make(chan preVoteResult)},
		active:   active, timer: time.NewTimer(0),
	}

	n.prop = &proposer{
		env: n.env, raft: n.raft, peers: n.peers, lead: n.lead,
		noSpace: noSpace, open: map[uint64]*proposal{}, room: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	n.confirms = &confirmer{
		env: n.env, storage: n.storage, raft: n.raft, peers: n.peers, lead: n.lead,
		active: active,
	}
	n.reads = &reader{
		env: n.env, fsm: n.fsm, peers: n.peers, lead: n.lead, confirms: n.confirms,
		wake: make(chan struct{}, 1),
	}
	n.leases = &lessor{
		env: n.env, fsm: n.fsm, raft: n.raft, peers: n.peers, leader: n.lead, prop: n.prop, confirms: n.confirms,
		leases: map[int64]*timedLease{}, wake: make(chan struct{}, 1),
	}
	n.nudges = &nudger{
		env: n.env, raft: n.raft, peers: n.peers,
		gap: burstGap, delay: nudgeDelay, awaited: map[PeerID]uint64{}, busy: map[PeerID]bool{},
	}

	n.members = &membership{
		env: n.env, fsm: n.fsm, raft: n.raft, peers: n.peers, lead: n.lead, prop: n.prop, reads: n.reads, status: n.Status,
		detector: n.detector, changing: make(chan struct{}, 1), seek: make(chan struct{}, 1),
	}
	n.snapshots = &snapshotter{env: n.env, fsm: n.fsm, storage: n.storage, raft: n.raft}
	n.slowDisk = &slowDiskMonitor{env: n.env, storage: n.storage, leadership: n.lead, members: n.members}
	n.diskSpace = &diskSpaceMonitor{env: n.env, storage: n.storage, leadership: n.lead, members: n.members, clusterStatus: n.Status, slowDisk: n.slowDisk}

	n.watermark = &watermarkStore{
		env: n.env, fsm: n.fsm, storage: n.storage, raft: n.raft, peers: n.peers,
		isPeerActive: active, file: markFile, current: stored,
	}
	n.rejoin = &rejoiner{
		env: n.env, storage: n.storage, raft: n.raft, peers: n.peers, watermark: n.watermark,
		startupCheckDone: make(chan struct{}), admissionAttemptDone: make(chan struct{}), leaderContacts: make(chan raft.RPCHeader, 1),
	}

	n.uptime = &uptimeTracker{env: n.env, fsm: n.fsm, storage: n.storage, raft: n.raft, peers: n.peers, leadership: n.lead}
	n.splitBrain = &splitBrainResolver{
		env: n.env, fsm: n.fsm, raft: n.raft, peers: n.peers, uptime: n.uptime, clusterStatus: n.Status,
		rejoinState: n.rejoin.currentState, formerClusterIDs: left,
	}
	n.recruiter = &recruiter{env: n.env, fsm: n.fsm, raft: n.raft, peers: n.peers, lead: n.lead, members: n.members, splitBrain: n.splitBrain}

	n.fsm.resolve = n.prop.resolve
	n.fsm.barrier = n.lead.applied
	n.fsm.lease = n.leases.changed
	n.fsm.restored = n.prop.restored
	n.fsm.committed = n.nudges.committed
	n.fsm.applying = func() func() {
		began := time.Now()
		return func() { n.env.metrics.apply.Observe(time.Since(began).Seconds()) }
	}
	n.fsm.durable = func(index uint64) error { return n.storage.logs.durable(index) } // the log is opened later
	n.fsm.fatal = n.env.fatal
	n.fsm.stop = n.env.stop
}
