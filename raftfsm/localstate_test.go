package raftfsm

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestLocalState_RestartedPeerWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	p := c.leader()
	p.put(t, "in-snapshot", "1")
	if err := p.raft.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	p.put(t, "in-log", "2")
	cluster, revision := p.ClusterID(), p.store.Revision()
	for _, member := range c.peers {
		c.stop(member)
	}
	c.start(p)

	got, err := p.LocalState(c.ctx())
	if err != nil {
		t.Fatal(err)
	}
	if got.Cluster != cluster || got.Store.Revision() != revision {
		t.Errorf("got cluster %x at revision %d, want %x at %d", got.Cluster, got.Store.Revision(), cluster, revision)
	}
	for _, key := range []string{"in-snapshot", "in-log"} {
		if r, err := got.Store.Range(&pb.RangeRequest{Key: []byte(key)}); err != nil || len(r.Kvs) != 1 {
			t.Errorf("key %s: got %v, %v, want one value", key, r, err)
		}
	}
	if own := p.store.Revision(); own >= revision {
		t.Errorf("the peer's own store is at revision %d, want it left below %d until a leader commits the log", own, revision)
	}
}
