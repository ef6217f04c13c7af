package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Answers of a peer to a claim (claim.go), beside the refusals of a hello.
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

// Expected returns the peers of an earlier cluster, which this one has replaced, that
// have not become voters yet, ordered by ID.
func (n *Node) Expected() []Member {
	var out []Member
	members := n.Members()
	for _, e := range n.fsm.expected() {
		if !slices.ContainsFunc(members, func(m Member) bool { return m.ID == e.ID && m.Voter }) {
			out = append(out, e)
		}
	}
	return out
}

// Replaced returns the IDs of the clusters whose place this one took, the last first.
func (n *Node) Replaced() []uint64 {
	n.fsm.mu.RLock()
	defer n.fsm.mu.RUnlock()
	return slices.Clone(n.fsm.replaced)
}

// Removed returns the IDs of the peers that were removed from the cluster, in order.
func (n *Node) Removed() []PeerID { return n.fsm.removedList() }

// seekExpected runs for the life of the Node: every member looks for the peers that its
// cluster expects, so that it knows of a cluster that was replaced and lives; the leader
// makes them members.
func (n *Node) seekExpected() {
	said := map[PeerID]string{}
	var mu sync.Mutex
	for {
		n.cameBack()
		var wg sync.WaitGroup
		for _, m := range n.Expected() {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(n.ctx, expectTimeout)
				defer cancel()
				state, err := n.fetch(ctx, m)
				if err != nil {
					state = err.Error()
				}
				mu.Lock()
				defer mu.Unlock()
				if said[m.ID] != state && !n.stopping() {
					said[m.ID] = state
					n.log.Info("waiting for a peer of the replaced cluster", "peer", m.ID.String(), "name", m.Name, "address", m.PeerAddr, "state", state)
				}
			})
		}
		wg.Wait()
		n.rivals.looked.Store(true)
		select {
		case <-n.stop:
			return
		case <-time.After(expectPause):
		}
	}
}

// fetch takes one step towards making an expected peer a voter, and says how far it is.
func (n *Node) fetch(ctx context.Context, m Member) (string, error) {
	leads := n.lead.readyTerm() != 0
	if _, ok := n.server(m.ID); ok {
		if !leads {
			return "catching up", nil
		}
		err := n.Promote(ctx, m.ID)
		if err != nil && !errors.Is(err, ErrLagging) {
			return "", err
		}
		return "catching up", nil
	}
	a, err := n.streams.tellClaim(ctx, m.ID, m.PeerAddr, n.claim())
	if err != nil {
		return "", err
	}
	if a.Code != expectedAlive {
		n.rivals.gone(n, m.ID)
	}
	switch a.Code {
	case expectedAlive:
		n.rivals.met(n, m, a.side, a.Quorum, a.Member, !a.Yields)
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
	if err := n.AddNonvoter(ctx, m); err != nil {
		return "", err
	}
	return "added", nil
}

// startAnew notes that this peer gives up its cluster for another one, and ends it. Opened
// again, its state is put aside and it waits to be added there.
func (n *Node) startAnew(by uint64) error {
	if !n.replacedOnce.CompareAndSwap(false, true) {
		return nil
	}
	n.log.Warn("this peer leaves its cluster for another one", "cluster", fmt.Sprintf("%016x", n.ClusterID()), "to", fmt.Sprintf("%016x", by))
	files := newOSFiles()
	// It may go back to a cluster that it left before.
	left := slices.DeleteFunc(append(slices.Clone(n.left), n.ClusterID()), func(id uint64) bool { return id == by })
	left = left[max(0, len(left)-maxReplaced):]
	err := writeIdentity(files, n.cfg.Dir, identity{ID: n.id, Boot: n.boot, Left: left})
	if err == nil {
		err = markReplaced(files, n.cfg.Dir, n.ClusterID(), false)
	}
	if err != nil {
		n.replacedOnce.Store(false)
		return fmt.Errorf("record that this cluster was replaced: %w", err)
	}
	n.fatal(ErrReplaced)
	return nil
}
