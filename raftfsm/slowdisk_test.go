package raftfsm

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft-wal/types"
)

// slowFiles delays each fsync.
type slowFiles struct {
	fileSystem
	delay *atomic.Int64
}

func (s slowFiles) Create(dir, name string, size uint64) (types.WritableFile, error) {
	f, err := s.fileSystem.Create(dir, name, size)
	return slowFile{f, s.delay}, err
}

func (s slowFiles) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := s.fileSystem.OpenWriter(dir, name)
	return slowFile{f, s.delay}, err
}

type slowFile struct {
	types.WritableFile
	delay *atomic.Int64
}

func (f slowFile) Sync() error {
	time.Sleep(time.Duration(f.delay.Load()))
	return f.WritableFile.Sync()
}

// clusterWithSlowDisks starts three peers, and returns a function that sets the duration of their fsyncs.
func clusterWithSlowDisks(t *testing.T) (*cluster, func(time.Duration, ...*peer)) {
	delays := map[PeerID]*atomic.Int64{}
	c := newCluster(t, 3, func(c *Config) {
		delay := &atomic.Int64{}
		delays[c.ID] = delay
		c.faults.files = func(files fileSystem) fileSystem { return slowFiles{files, delay} }
	})
	c.awaitProbes()
	setDelay := func(delay time.Duration, peers ...*peer) {
		for _, p := range peers {
			delays[p.id].Store(int64(delay))
		}
	}
	t.Cleanup(func() { setDelay(0, c.peers...) })
	return c, setDelay
}

// keepWriting writes five times per second until the test ends.
func keepWriting(t *testing.T, p *peer) {
	var writer sync.WaitGroup
	t.Cleanup(writer.Wait)
	writer.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if _, err := p.Propose(ctx, putReq("key", "value")); err != nil && ctx.Err() == nil {
				t.Errorf("write at %s: %v", p.cfg.Name, err)
			}
		}
	})
}

func TestSlowDisk_LeaderIsReplaced(t *testing.T) {
	t.Parallel()
	c, setDelay := clusterWithSlowDisks(t)
	slow, others := c.leader(), c.followers()
	setDelay(700*time.Millisecond, slow)
	keepWriting(t, others[0])
	c.until("a peer with a fast disk leads", func() bool { return others[0].IsLeader() || others[1].IsLeader() })
	c.until("the status names only the slow disk", func() bool {
		return !slices.ContainsFunc(others[0].Status(t.Context()).Peers, func(p PeerStatus) bool { return p.DiskSlow != (p.Member.ID == slow.id) })
	})
	setDelay(1900*time.Millisecond, slow)
	c.until("the slow peer sends its clients away", func() bool { return slow.CheckDisk() != nil })
	setDelay(0, slow)
	c.until("the peer has recovered", func() bool { return slow.CheckDisk() == nil && !slow.storage.disk.report().Slow })
}

func TestSlowDisks_KeepTheLeader(t *testing.T) {
	t.Parallel()
	c, setDelay := clusterWithSlowDisks(t)
	leader := c.leader()
	term := leader.raft.CurrentTerm()
	setDelay(3*time.Second, c.peers...)
	for range 5 {
		leader.put(t, "key", "value")
		if !leader.raft.leadsIn(term) {
			t.Fatalf("got term %d, want the leader of term %d to stay", leader.raft.CurrentTerm(), term)
		}
	}
}

func TestSlowDisks_ElectALeader(t *testing.T) {
	t.Parallel()
	for name, slowPeers := range map[string]int{"both remaining disks are slow": 2, "one remaining disk is slow": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, setDelay := clusterWithSlowDisks(t)
			old, others := c.leader(), c.followers()
			setDelay(1200*time.Millisecond, others[:slowPeers]...) // A vote takes longer than rpcTimeout.
			term, began := old.raft.CurrentTerm(), time.Now()
			c.dropPackets(old)
			c.until("another peer leads", func() bool { return others[0].IsLeader() || others[1].IsLeader() })
			others[0].put(t, "key", "value")
			t.Logf("first write after %v and %d terms", time.Since(began), others[0].raft.CurrentTerm()-term)
		})
	}
}

func TestStatus_AnswersDuringAWatermarkWrite(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, nil)
	writing := c.peers[1]
	writing.watermark.mu.Lock()
	defer writing.watermark.mu.Unlock()
	ctx, cancel := context.WithTimeout(t.Context(), patience/4)
	defer cancel()
	if _, err := c.peers[0].peers.queryPeerState(ctx, writing.id); err != nil {
		t.Errorf("got %v, want the peer's status", err)
	}
}
