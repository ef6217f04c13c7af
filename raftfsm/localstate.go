package raftfsm

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/tripod-cluster/tripod/store"
)

// LocalState builds a separate store from this running peer's newest Raft snapshot and its whole log. It needs no quorum.
//
// The peer's own store can hold much less: after a restart, the log is applied only when a leader confirms the commit
// index. The last entries in the result may never have been committed. Term, Expected, Agreed and Contains are not set.
// LocalState returns ErrNoState if the peer has neither a snapshot nor a log.
func (n *Node) LocalState(ctx context.Context) (*Offline, error) {
	var failed error
	f := offlineFSM(store.New(store.Options{}), n.env.id, func(err error) { failed = err })

	snaps, err := n.storage.snaps.List()
	if err != nil {
		return nil, fmt.Errorf("list the raft snapshots: %w", err)
	}
	if len(snaps) > 0 {
		_, file, err := n.storage.snaps.open(snaps[0].ID)
		if err != nil {
			return nil, fmt.Errorf("open the newest raft snapshot: %w", err)
		}
		if err := f.Restore(file); err != nil {
			return nil, err
		}
	}
	last, err := n.storage.logs.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	o := &Offline{ID: n.env.id, Store: f.store, Members: n.Members()}
	o.LastIndex, o.LastTerm = f.applied()
	for o.LastIndex < last {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		e := &raft.Log{}
		if err := n.storage.logs.GetLog(o.LastIndex+1, e); err != nil {
			return nil, fmt.Errorf("read entry %d of the raft log: %w", o.LastIndex+1, err)
		}
		if f.ApplyBatch([]*raft.Log{e}); failed != nil {
			return nil, failed
		}
		o.LastIndex, o.LastTerm = e.Index, e.Term
	}
	if o.LastIndex == 0 {
		return nil, ErrNoState
	}
	for i, configured := range o.Members { // After a restart, the names and URLs may be only in the log.
		if m, ok := f.members[configured.ID]; ok {
			m.PeerAddr, m.Voter = configured.PeerAddr, configured.Voter
			o.Members[i] = m
		}
	}
	o.Cluster, o.Replaced, o.Removed = f.cluster, f.replaced, slices.Sorted(maps.Keys(f.removed))
	return o, nil
}
