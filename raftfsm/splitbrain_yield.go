package raftfsm

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"
)

// Which cluster serves in a split brain is decided once, at first contact. The cluster that yields stores the decision
// on disk. Otherwise a restart or a network partition would expose its outdated state to nodes and clients. It stops
// yielding when the other cluster yields, when an operator moves a peer between the clusters, or when an operator
// declares the other cluster permanently gone.

const yieldFile = "yields.json"

type yieldRecord struct {
	Cluster uint64 `json:"cluster"` // this peer's cluster; the record applies to no other
	To      uint64 `json:"to"`
	Peer    Member `json:"peer"` // the peer that was seen; its own cluster may use another name for it
}

// loadYield reads the decision of an earlier run.
func (sb *splitBrainResolver) loadYield() error {
	var y yieldRecord
	f := &sb.yieldFile
	f.files, f.path = newOSFiles(), filepath.Join(sb.env.cfg.Dir, yieldFile)
	_, err := f.read(&y)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the split-brain decision: %w: remove %s if this cluster should serve", err, f.path)
	}
	if y.To != 0 && y.Cluster == sb.fsm.clusterID() {
		sb.yieldDecision = &y
	}
	return nil
}

// yieldTo makes this cluster yield to another one, or stop yielding if y is nil. The caller holds mu.
func (sb *splitBrainResolver) yieldTo(y *yieldRecord) {
	if y == nil && sb.yieldDecision == nil || y != nil && sb.yieldDecision != nil && sb.yieldDecision.To == y.To {
		return
	}
	var next yieldRecord
	if y != nil {
		next = *y
	}
	if err := sb.yieldFile.store(next); err != nil {
		sb.env.log.Error("cannot store the split-brain decision; it will be made again after a restart", "error", err)
	}
	sb.yieldDecision = y
}

// resumeServing stops yielding. It fails if a conflicting cluster was seen recently.
func (sb *splitBrainResolver) resumeServing() error {
	for _, r := range sb.conflictingClusters() {
		if time.Since(r.Seen) <= conflictTTL {
			return fmt.Errorf("cluster %016x is still running and was just seen at %s (%s): run `controld follow` there, or stop controld there first", r.Cluster, r.Peer, r.Address)
		}
	}
	sb.mu.Lock()
	defer sb.mu.Unlock()
	sb.yieldTo(nil)
	return nil
}

// resumeIfPeerReturned stops yielding if the peer of the winning cluster has rejoined this cluster.
func (sb *splitBrainResolver) resumeIfPeerReturned() {
	sb.mu.Lock()
	y := sb.yieldDecision
	sb.mu.Unlock()
	if y == nil {
		return
	}
	if _, ok := sb.raft.server(y.Peer.ID); !ok {
		return
	}
	ctx, cancel := context.WithTimeout(sb.env.ctx, time.Second)
	defer cancel()
	if _, err := sb.peers.queryPeerState(ctx, y.Peer.ID); err != nil { // A peer refuses requests from members of another cluster.
		return
	}
	sb.mu.Lock()
	defer sb.mu.Unlock()
	delete(sb.conflicts, y.Peer.ID)
	sb.yieldTo(nil)
}
