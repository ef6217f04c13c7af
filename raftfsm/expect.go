package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Answers of a peer to a replaceRequest (replaceprotocol.go), beside the refusals of a hello.
const (
	expectedWaits    byte = 32 + iota // it belongs to no cluster and may be added
	expectedMember                    // it belongs to the new cluster
	expectedReplaced                  // it belonged to a cluster that was replaced, and starts anew
	expectedAlive                     // its cluster lives, or it holds what the new one lacks
)

// maxReplaced bounds what is read and remembered; older ones are forgotten.
const maxReplaced = 64

// ErrReplaced means that this peer's cluster was replaced by another one. Its state is
// put aside when the peer is opened again, and the new cluster's leader adds it.
var ErrReplaced = errors.New("the cluster of this peer was replaced by a restore on another peer: this peer restarts with empty state and joins the new cluster")

const (
	expectPause   = 2 * time.Second
	expectTimeout = 5 * time.Second
)

// expected returns the peers that are to become members and are none yet: not those
// whose name or address another member has taken.
func (f *fsm) expected() []Member {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var out []Member
	for _, e := range f.expects {
		_, gone := f.removed[e.ID]
		taken := false
		for _, m := range f.members { // order does not matter: any of them will do
			taken = taken || m.ID != e.ID && (m.Name == e.Name || m.PeerAddr == e.PeerAddr)
		}
		if !gone && !taken {
			out = append(out, e)
		}
	}
	return out
}

// recruiter contacts the peers of a replaced cluster and makes them members of this one.
type recruiter struct {
	env        *nodeEnv
	fsm        *fsm
	raft       *raftServer
	peers      *peerNetwork
	lead       *leadTracker
	members    *membership
	splitBrain *splitBrainResolver

	triedAll atomic.Bool // the first round of requests has finished
}

// checked reports whether every expected peer has been tried at least once.
func (rc *recruiter) checked() bool { return rc.triedAll.Load() || len(rc.pending()) == 0 }

// Expected returns the peers of an earlier cluster, which this one has replaced, that
// have not become voters yet, ordered by ID.
func (n *Node) Expected() []Member { return n.recruiter.pending() }

// pending implements Node.Expected.
func (rc *recruiter) pending() []Member {
	var out []Member
	members := rc.raft.members()
	for _, e := range rc.fsm.expected() {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.ID == e.ID && m.Voter }) {
			out = append(out, e)
		}
	}
	return out
}

// Replaced returns the IDs of the clusters whose place this one took, the last first.
func (n *Node) Replaced() []uint64 { return n.fsm.replacedList() }

// Agreed returns those of Replaced that agreed to be replaced, and therefore no longer run.
func (n *Node) Agreed() []uint64 {
	agreed, _ := n.fsm.replacedClusterRecords()
	return slices.Clone(agreed)
}

// replacedList implements Node.Replaced.
func (f *fsm) replacedList() []uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.Clone(f.replaced)
}

// Removed returns the IDs of the peers that were removed from the cluster, in order.
func (n *Node) Removed() []PeerID { return n.fsm.removedList() }

// run runs for the life of the Node: every member looks for the peers that its
// cluster expects, so that it knows of a cluster that was replaced and lives; the leader
// makes them members.
func (rc *recruiter) run() {
	said := map[PeerID]string{}
	var mu sync.Mutex
	for {
		rc.splitBrain.resumeIfPeerReturned()
		var wg sync.WaitGroup
		for _, m := range rc.pending() {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(rc.env.ctx, expectTimeout)
				defer cancel()
				state, err := rc.fetch(ctx, m)
				if err != nil {
					state = err.Error()
				}
				mu.Lock()
				defer mu.Unlock()
				if said[m.ID] != state && !rc.env.stopping() {
					said[m.ID] = state
					rc.env.log.Info("waiting for a peer of the replaced cluster", "peer", m.ID.String(), "name", m.Name, "address", m.PeerAddr, "state", state)
				}
			})
		}
		wg.Wait()
		rc.triedAll.Store(true)
		select {
		case <-rc.env.stop:
			return
		case <-time.After(expectPause):
		}
	}
}

// fetch takes one step towards making an expected peer a voter, and says how far it is.
func (rc *recruiter) fetch(ctx context.Context, m Member) (string, error) {
	leads := rc.lead.readyTerm() != 0
	if _, ok := rc.raft.server(m.ID); ok {
		if !leads {
			return "catching up", nil
		}
		err := rc.members.promote(ctx, m.ID)
		if err != nil && !errors.Is(err, ErrLagging) {
			return "", err
		}
		return "catching up", nil
	}
	a, err := rc.peers.streams.sendReplaceRequest(ctx, m.ID, m.PeerAddr, rc.splitBrain.newReplaceRequest())
	if err != nil {
		return "", err
	}
	if a.Code != expectedAlive {
		rc.splitBrain.forgetConflict(m.ID)
	}
	switch a.Code {
	case expectedAlive:
		rc.splitBrain.recordConflict(m, a.clusterInfo, a.Quorum, a.Member, !a.Yields)
		return fmt.Sprintf("still in cluster %016x, which is running or has data that this cluster lacks: resolve the split brain with `controld follow`", a.Cluster), nil
	case expectedReplaced:
		return "restarting with empty state", nil
	case expectedWaits, expectedMember:
	default:
		return "", helloError(a.Code)
	}
	if !leads {
		return "waiting for the leader to add it", nil
	}
	m.Voter = false
	if err := rc.members.addNonvoter(ctx, m); err != nil {
		return "", err
	}
	return "added", nil
}
