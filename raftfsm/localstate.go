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
	scratch := &Node{cfg: Config{Store: store.New(store.Options{})}, stop: make(chan struct{})}
	close(scratch.stop)
	var failed error
	f := offlineFSM(scratch, n.id, func(err error) { failed = err })

	snaps, err := n.snaps.List()
	if err != nil {
		return nil, fmt.Errorf("list the raft snapshots: %w", err)
	}
	if len(snaps) > 0 {
		_, file, err := n.snaps.open(snaps[0].ID)
		if err != nil {
			return nil, fmt.Errorf("open the newest raft snapshot: %w", err)
		}
		if err := f.Restore(file); err != nil {
			return nil, err
		}
	}
	last, err := n.logs.LastIndex()
	if err != nil {
		return nil, fmt.Errorf("read the raft log: %w", err)
	}
	o := &Offline{ID: n.id, Store: scratch.cfg.Store, Members: n.Members()}
	o.LastIndex, o.LastTerm = f.applied()
	for o.LastIndex < last {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		e := &raft.Log{}
		if err := n.logs.GetLog(o.LastIndex+1, e); err != nil {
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
	o.Cluster, o.Replaced, o.Removed = f.cluster, f.replaced, slices.Sorted(maps.Keys(f.removed))
	return o, nil
}
