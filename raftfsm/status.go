package raftfsm

import (
	"context"
	"sync"
	"time"
)

// Status is the cluster as one peer sees it.
type Status struct {
	ID      PeerID
	Name    string
	Cluster uint64
	Leader  PeerID // 0 if nobody known leads
	// IsLeader: this peer leads and has applied all before its term.
	IsLeader bool
	Term     uint64
	Commit   uint64 // commit index that this peer knows
	Applied  uint64 // last index applied to the local store
	Last     uint64 // last index of the local log
	// Removed: this peer is no longer a member.
	Removed bool
	// Behind says why this peer has no vote: it returned without its log, or with an older one, and waits for a leader,
	// or learns from one. Empty for others.
	Behind string
	// DiskFull: free space is below Config.MinFreeBytes. DiskStalled: a call to the disk hangs.
	DiskFull    bool
	DiskStalled bool
	DiskFree    int64 // bytes
	// NoRoom: writes are refused, since the disks of too many voters are full.
	NoRoom bool
	Peers  []PeerStatus
}

// PeerStatus is one member as it answered just now.
type PeerStatus struct {
	Member    Member
	Reachable bool
	Error     string // why not
	// Busy is set if the peer's answer is only late: its host acknowledges requests, and it has been silent for less than 5 s.
	Busy    bool
	Term    uint64
	Applied uint64
	// Lag is how many entries the peer is behind the commit index of the one who asked.
	Lag uint64
	// LastContact is when the leader last heard from the peer, or when it began to lead, if that is later. It is zero
	// unless Status.IsLeader is set.
	LastContact time.Time
	Version     string
	DiskFree    int64
	DiskFull    bool   // DiskFree is below Config.MinFreeBytes of the one who asked
	Behind      string // see Status
	// DiskLatency is the recent average duration of the peer's log appends, or 0 if it is unknown.
	DiskLatency time.Duration
	// DiskSlow is set if the appends have been slow for 10 s, and either take Config.DiskSlow or are much slower than
	// those of a quorum of other voters.
	DiskSlow bool
	// Memory is the result of the peer's Config.Memory, or zero.
	Memory MemoryUsage

	disk diskReport
}

// MemoryUsage is how much memory a peer needs and how much it has, in bytes.
type MemoryUsage struct {
	Used     int64 `json:"used"`
	Capacity int64 `json:"capacity"`
}

// peerState is what a peer says about itself.
type peerState struct {
	ID           PeerID `json:"id"`
	Term         uint64 `json:"term"`
	Leader       PeerID `json:"leader"`
	Commit       uint64 `json:"commit"`
	Applied      uint64 `json:"applied"`
	Last         uint64 `json:"last"`
	Version      string `json:"version"`
	DiskFree     int64  `json:"diskFree"`
	uptimeReport        // of its cluster
	Behind       string `json:"behind,omitempty"`
	// Apart: it takes no part in elections and majorities, as a new one does not before it was taken in.
	Apart bool `json:"apart,omitempty"`
	// DiskStalled is set while a disk call hangs. A leader sends no heartbeats then.
	DiskStalled bool        `json:"diskStalled,omitempty"`
	Disk        diskReport  `json:"disk,omitzero"`
	Memory      MemoryUsage `json:"memory,omitzero"`
	// Seen is what it knows of who asks.
	Seen peerProgress `json:"seen,omitzero"`
	// SeenIn is the ID of the cluster that Seen belongs to. It is 0 if that is unknown.
	SeenIn uint64 `json:"seenIn,omitempty"`
}

func (n *Node) state() peerState {
	applied, _ := n.fsm.applied()
	part, why := n.rejoin.currentState()
	return peerState{
		Behind: why, Apart: part != stateActive, DiskStalled: n.storage.disk.stalled.Load(),
		ID: n.env.id, Term: n.raft.CurrentTerm(), Leader: n.lead.current().id,
		Commit: n.raft.CommitIndex(), Applied: applied, Last: n.raft.LastIndex(),
		Version: n.env.cfg.Version, DiskFree: n.storage.disk.freeNow.Load(), uptimeReport: n.uptime.report(),
	}
}

// fullState adds the measurements that only status requests need.
func (n *Node) fullState() peerState {
	s := n.state()
	s.Disk = n.storage.disk.report()
	if n.env.cfg.Memory != nil {
		s.Memory = n.env.cfg.Memory()
	}
	return s
}

// lateStatusAnswer is when Status probes the host of a member that has not answered yet.
const lateStatusAnswer = 100 * time.Millisecond

// Status asks all members and waits for each at most one second, or until ctx ends.
func (n *Node) Status(ctx context.Context) Status {
	self := n.fullState()
	s := Status{
		ID: n.env.id, Name: n.env.cfg.Name, Cluster: n.ClusterID(), Leader: self.Leader,
		IsLeader: n.lead.readyTerm() != 0, Term: self.Term, Commit: self.Commit, Applied: self.Applied, Last: self.Last,
		Removed: n.peers.removedFromCluster.Load(), DiskFull: n.storage.disk.full.Load(), DiskStalled: n.storage.disk.stalled.Load(), DiskFree: self.DiskFree,
		Behind: self.Behind,
	}
	members := n.Members()
	s.Peers = make([]PeerStatus, len(members))
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	var wg sync.WaitGroup
	_, led := n.lead.since()
	leadingSince := time.Now().Add(-led)
	for i, m := range members {
		wg.Go(func() {
			p := PeerStatus{Member: m, Version: m.Version}
			st, err := self, error(nil)
			if m.ID != n.env.id {
				if s.IsLeader {
					p.LastContact = latest(leadingSince, n.peers.trans.lastContact(m.ID))
				}
				probe := time.AfterFunc(lateStatusAnswer, func() { n.detector.hostAnswers(m.ID) })
				st, err = n.peers.queryPeerState(ctx, m.ID)
				probed := !probe.Stop()
				p.Busy = err != nil && probed && n.detector.isBusy(m.ID)
			}
			if err != nil {
				p.Error = err.Error()
			} else {
				p.Reachable, p.Term, p.Applied, p.DiskFree = true, st.Term, st.Applied, st.DiskFree
				p.Behind, p.DiskFull = st.Behind, st.DiskFree < n.env.cfg.MinFreeBytes
				p.disk, p.DiskLatency, p.Memory = st.Disk, st.Disk.Latency, st.Memory
				p.Lag = s.Commit - min(st.Applied, s.Commit)
				if st.Version != "" {
					p.Version = st.Version
				}
			}
			s.Peers[i] = p
		})
	}
	wg.Wait()
	for i, p := range s.Peers {
		s.Peers[i].DiskSlow = p.disk.Slow && (p.DiskLatency >= n.env.cfg.DiskSlow || fasterQuorum(s.Peers, p.Member.ID, p.disk) != nil)
	}
	s.NoRoom, _ = quorumLacksSpace(s.Peers)
	return s
}

// ID is this peer's.
func (n *Node) ID() PeerID { return n.env.id }

// ClusterID is the cluster's; 0 until this peer has learnt it.
func (n *Node) ClusterID() uint64 { return n.fsm.clusterID() }

// Leader is the leader that this peer knows, 0 if none, and the raft term.
func (n *Node) Leader() (PeerID, uint64) {
	who := n.lead.current()
	return who.id, who.term
}

// Learner tells whether this peer is a member that does not vote, as far as it knows.
func (n *Node) Learner() bool { return n.raft.isLearner() }

// IsLeader tells whether this peer leads, has applied all before its term, and raft agrees now.
func (n *Node) IsLeader() bool { return n.lead.isLeader() }

// Indexes returns the raft term, the commit index that this peer knows, and the last index applied to the
// local store.
func (n *Node) Indexes() (term, commit, applied uint64) {
	applied, _ = n.fsm.applied()
	return n.raft.CurrentTerm(), n.raft.CommitIndex(), applied
}
