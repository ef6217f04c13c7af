package raftfsm

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/tripod-cluster/tripod/store"
)

const ampleSpace = int64(1) << 40

// clusterWithFakeDisks starts a cluster in which the test sets each peer's free disk space.
func clusterWithFakeDisks(t *testing.T) (*cluster, map[string]*atomic.Int64) {
	t.Helper()
	free := map[string]*atomic.Int64{}
	c := newCluster(t, 3, func(c *Config) {
		f := &atomic.Int64{}
		f.Store(ampleSpace)
		free[c.Name] = f
		c.MinFreeBytes = 1 << 20
		c.faults.free = func() (int64, error) { return f.Load(), nil }
	})
	return c, free
}

// The leadership goes to the voter with the most space, but not to one that is nearly full itself.
func TestVoterWithMostSpace_RequiresMargin(t *testing.T) {
	peer := func(id PeerID, free int64) PeerStatus {
		return PeerStatus{Member: Member{ID: id, Voter: true}, Reachable: true, DiskFree: free}
	}
	learner, unreachable := peer(5, 900), peer(6, 900)
	learner.Member.Voter, unreachable.Reachable = false, false
	for _, s := range []struct {
		peers []PeerStatus
		want  PeerID
	}{
		{[]PeerStatus{peer(1, 10), peer(2, 300), peer(3, 400), learner, unreachable}, 3},
		{[]PeerStatus{peer(1, 10), peer(2, 110), peer(3, 10)}, 0},
		{[]PeerStatus{peer(1, 900), peer(2, 10)}, 0},
	} {
		if got := voterWithMostSpace(s.peers, 1, 100); got != s.want {
			t.Errorf("%+v: got peer %v, want %v", s.peers, got, s.want)
		}
	}
}

// If only the leader's disk is full, it transfers the leadership, and writes succeed through every peer.
func TestDiskSpace_FullLeaderTransfersLeadership(t *testing.T) {
	t.Parallel()
	c, free := clusterWithFakeDisks(t)
	l, f := c.leader(), c.followers()
	l.put(t, "a", "1")
	free[l.cfg.Name].Store(1000)
	c.until("a peer with free space is the leader", func() bool { return f[0].IsLeader() || f[1].IsLeader() })
	for _, p := range c.peers {
		c.until("writes succeed", func() bool {
			_, err := p.Propose(c.ctx(), putReq("a", p.cfg.Name))
			if err != nil && !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
				t.Fatal(err)
			}
			return err == nil
		})
	}
	st := f[0].Status(c.ctx())
	for _, p := range st.Peers {
		if p.DiskFull != (p.Member.ID == l.id) {
			t.Errorf("%s: got DiskFull %v, want true only for the former leader", p.Member.Name, p.DiskFull)
		}
	}
	if st.NoRoom {
		t.Error("got NoRoom true, want false")
	}
}

// If both followers have full disks, writes are refused quickly. They resume when one follower has space.
func TestDiskSpace_WritesRefusedWhenFollowersAreFull(t *testing.T) {
	t.Parallel()
	c, free := clusterWithFakeDisks(t)
	l, f := c.leader(), c.followers()
	l.put(t, "a", "1")
	for _, p := range f {
		free[p.cfg.Name].Store(1000)
	}
	c.until("the status names the full disks", func() bool {
		st, full := l.Status(c.ctx()), 0
		for _, p := range st.Peers {
			if p.DiskFull {
				full++
			}
		}
		return st.NoRoom && full == 2
	})
	c.until("writes are refused", func() bool {
		_, err := l.Propose(c.ctx(), putReq("a", "2"))
		return errors.Is(err, rpctypes.ErrGRPCNoSpace)
	})
	began := time.Now()
	for _, p := range c.peers {
		if _, err := p.Propose(c.ctx(), putReq("a", "3")); !errors.Is(err, rpctypes.ErrGRPCNoSpace) {
			t.Errorf("put at %s: got %v, want ErrGRPCNoSpace", p.cfg.Name, err)
		}
	}
	t.Logf("refused after %v", time.Since(began))
	for _, p := range c.peers {
		if _, err := p.Propose(store.AsEssential(c.ctx()), putReq("b", "1")); err != nil {
			t.Errorf("essential put at %s: got %v, want success", p.cfg.Name, err)
		}
	}
	free[f[0].cfg.Name].Store(ampleSpace)
	c.until("writes succeed", func() bool { _, err := l.Propose(c.ctx(), putReq("a", "4")); return err == nil })
}

func TestFullDisks_AcceptConditionalDelete(t *testing.T) {
	c, free := clusterWithFakeDisks(t)
	c.leader().put(t, "a", "1")
	follower := c.followers()[0]
	for _, space := range free {
		space.Store(1000)
	}
	c.until("writes are refused", func() bool {
		_, err := follower.Propose(c.ctx(), putReq("a", "1"))
		return errors.Is(err, rpctypes.ErrGRPCNoSpace)
	})
	result, err := follower.Propose(c.ctx(), &pb.InternalRaftRequest{Txn: &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: []byte("a"), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte("1")}}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("a")}}}},
	}})
	if response, _ := result.Response.(*pb.TxnResponse); err != nil || !response.GetSucceeded() {
		t.Fatalf("got %+v and %v, want a successful deletion", result, err)
	}
}
