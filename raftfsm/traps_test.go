package raftfsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/tripod-cluster/tripod/store"
)

// A leader that was deposed serves no linearizable read of old state: its main loop stalls while the answers of both
// followers are in flight; it is cut off and has not noticed; answers are in flight. In the first scene
// hashicorp/raft's VerifyLeader is satisfied: the one answer renews the lease, the other one, sent before the
// election, is counted for a read that came after it. With VerifyLeader and the commit index in place of the read
// index that scene serves the old value.
func TestDeposedLeaderInThreeScenes(t *testing.T) {
	t.Parallel()
	for _, scene := range []struct {
		name            string
		stall, inFlight bool
	}{
		{"its main loop stalls with answers in flight", true, true},
		{"it is cut off", false, false},
		{"answers in flight", false, true},
	} {
		t.Run(scene.name, func(t *testing.T) {
			type way struct {
				from string
				to   PeerID
			}
			var mu sync.Mutex
			gates := map[way]*gate{}
			at := func(from string, to PeerID) *gate {
				mu.Lock()
				defer mu.Unlock()
				g := gates[way{from, to}]
				if g == nil {
					g = &gate{}
					gates[way{from, to}] = g
				}
				return g
			}
			c := newCluster(t, 3, func(c *Config) {
				c.DiskStall, c.DiskDeadline = time.Hour, time.Hour
				inner := c.faults.conn
				c.faults.conn = func(nc net.Conn, peer PeerID) net.Conn { return &heldConn{inner(nc, peer), at(c.Name, peer)} }
				withStallLog(c)
			})
			old, others := c.leader(), c.followers()
			old.put(t, "x", "0")
			c.sameState()
			open := [2]func(){func() {}, func() {}}
			if scene.inFlight {
				for i, p := range others {
					g := at(old.cfg.Name, p.id)
					open[i] = g.close()
					// Replication and heartbeats have a connection each.
					c.until("answers are in flight", func() bool { return g.held.Load() >= 2 })
				}
			}
			release := func() {}
			if scene.stall {
				release = old.log0(t).stall()
				go old.raft.AddNonvoter("00000000000000ff", "127.0.0.1:1", 0, 0) // written by the main loop
				c.until("the main loop stalls", func() bool { return old.log0(t).waiting.Load() > 0 })
			}
			defer func() { open[0](); open[1](); release() }()
			c.net.isolate(old.id, true, c.peers)
			var next *peer
			c.until("the others elect", func() bool {
				for _, p := range others {
					if p.IsLeader() {
						next = p
					}
				}
				return next != nil
			})
			next.put(t, "x", "1") // acknowledged
			ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
			defer cancel()
			passed := make(chan error, 16)
			for range cap(passed) {
				go func() {
					err := old.ReadIndex(ctx)
					if err == nil && old.get(t, "x") != "1" {
						err = errOldState
					}
					passed <- err
				}()
			}
			c.until("the reads are under way", func() bool {
				old.reads.mu.Lock()
				defer old.reads.mu.Unlock()
				return len(old.reads.waiting) < cap(passed)/2
			})
			answered := old.peers.trans.lastContact(others[0].id)
			open[0]()
			if scene.stall {
				c.until("an old answer arrives", func() bool { return old.peers.trans.lastContact(others[0].id).After(answered) })
			}
			release()
			// The main loop takes up what waits for it, before the other answer arrives.
			looks := 0
			c.until("the main loop goes on", func() bool {
				_, added := old.raft.server(0xff)
				if added || !scene.stall {
					looks++
				}
				return looks > 3
			})
			open[1]()
			for range cap(passed) {
				if err := <-passed; errors.Is(err, errOldState) {
					t.Fatal(err)
				}
			}
		})
	}
}

var errOldState = errors.New("a deposed leader served a linearizable read of old state")

// hashicorp/raft's transfer waits for a peer that does not keep up, and refuses writes as long as it waits. One that
// is behind is not asked: the answer comes at once, and writes go on. Without the measure of the lag, every write
// during the transfer is held up for an election timeout, and this test's put does not return before the transfer.
func TestTransferToAStuckPeerIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(c *Config) {
		c.PromoteLag = 3
		c.DiskStall, c.DiskDeadline = time.Hour, time.Hour
		withStallLog(c)
	})
	l, stuck := c.leader(), c.followers()[0]
	c.sameState()
	defer stuck.log0(t).stall()()
	for i := range 20 {
		l.put(t, fmt.Sprint("k", i), "v")
	}
	began := time.Now()
	if err := l.TransferLeadership(c.ctx(), stuck.id); !errors.Is(err, ErrLagging) {
		t.Fatalf("transfer to a peer that does not write: %v", err)
	}
	term := l.raft.CurrentTerm()
	l.put(t, "after", "1")
	if !l.IsLeader() || l.raft.CurrentTerm() != term {
		t.Fatal("the leadership is gone")
	}
	t.Logf("refused and written after it in %v", time.Since(began))
	// A write returns before the followers have applied it.
	c.until("the other follower has applied the writes", func() bool {
		for _, p := range l.Status(c.ctx()).Peers {
			if p.Member.ID != l.id && p.Member.ID != stuck.id {
				return p.Reachable && p.Lag == 0
			}
		}
		return false
	})
	// The peer that keeps up gets it.
	if err := l.TransferLeadership(c.ctx(), 0); err != nil {
		t.Fatal(err)
	}
	if id, _ := l.Leader(); id == stuck.id {
		t.Fatal("the stuck peer leads")
	}
}

// A snapshot does not wait for traffic behind a change of members, nor for a change that never commits.
// hashicorp/raft refuses one ("wait until the configuration entry has been applied") when the state machine does not
// count configurations, as one without batches does not: fsm without ApplyBatch fails this test so.
func TestSnapshotBesideAConfiguration(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, func(c *Config) { c.TrailingBytes = 1 })
	l := c.leader()
	for i := range 100 {
		l.put(t, fmt.Sprint("k", i), "v")
	}
	if err := l.raft.AddNonvoter("00000000000000ff", "127.0.0.1:1", 0, 0).Error(); err != nil {
		t.Fatal(err)
	}
	first := func() uint64 {
		i, err := l.storage.logs.FirstIndex()
		if err != nil {
			t.Fatal(err)
		}
		return i
	}
	if err := l.snapshots.snapshotNow(100, 100); err != nil {
		t.Fatalf("a snapshot whose last entry is a configuration: %v", err)
	}
	if first() < 50 {
		t.Fatalf("the log still starts at %d", first())
	}
	// Without a majority the next configuration stays pending.
	for i := range 100 {
		l.put(t, fmt.Sprint("m", i), "v")
	}
	for _, f := range c.followers() {
		c.stop(f)
	}
	before := first()
	pending := l.raft.RemoveServer("00000000000000ff", 0, 0)
	if err := l.snapshots.snapshotNow(100, 100); err != nil {
		t.Fatalf("a snapshot beside a pending configuration: %v", err)
	}
	if first() < before+50 {
		t.Fatalf("the log still starts at %d, as before at %d", first(), before)
	}
	if err := pending.Error(); err == nil {
		t.Fatal("the scene is wrong: the configuration was committed by one of three")
	}
}

// gatedSink takes nothing while it is shut.
type gatedSink struct {
	memSink
	open  chan struct{}
	began chan struct{}
}

func (g *gatedSink) Write(b []byte) (int, error) {
	select {
	case <-g.began:
	default:
		close(g.began)
	}
	<-g.open
	return g.memSink.Write(b)
}

func applyPut(t *testing.T, f *fsm, index uint64, k, v string) {
	t.Helper()
	payload, err := pbMarshal(putReq(k, v))
	if err != nil {
		t.Fatal(err)
	}
	f.Apply(command(t, index, record{kind: recRequest, peer: 9, boot: 1, seq: index, payload: payload}))
}

// A snapshot is written beside apply: entries are applied while its sink takes nothing, and it holds the state
// of the moment when it was taken.
func TestApplyGoesOnWhileASnapshotIsWritten(t *testing.T) {
	f := bareFSM()
	for i := uint64(1); i <= 1000; i++ {
		applyPut(t, f, i, fmt.Sprint("k", i), "old")
	}
	want := fsmSnapshotBytes(t, f)
	s, err := f.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	sink := &gatedSink{open: make(chan struct{}), began: make(chan struct{})}
	done := make(chan error, 1)
	go func() { done <- s.Persist(sink) }()
	<-sink.began
	for i := uint64(1001); i <= 2000; i++ {
		applyPut(t, f, i, fmt.Sprint("k", i-1000), "new")
	}
	close(sink.open)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	s.Release()
	if !bytes.Equal(sink.Bytes(), want) {
		t.Fatal("the snapshot holds changes that were made after it was taken")
	}
}

// stallReader stops before its last bytes, until it is let go on.
type stallReader struct {
	io.Reader
	left  int
	there chan struct{}
	goOn  chan struct{}
}

func (s *stallReader) Close() error { return nil }

func (s *stallReader) Read(b []byte) (int, error) {
	if s.left <= 0 && s.there != nil {
		close(s.there)
		s.there = nil
		<-s.goOn
	}
	n, err := s.Reader.Read(b[:min(len(b), 4096)])
	s.left -= n
	return n, err
}

// Restore runs in the handler of the leader's call, for as long as a snapshot is: reads of the old state go on
// meanwhile, and see the new one as a whole once it is complete. With a restore into the live state the first read
// here sees half of it.
func TestReadsGoOnWhileASnapshotIsStaged(t *testing.T) {
	src, dst := bareFSM(), bareFSM()
	for i := uint64(1); i <= 2000; i++ {
		applyPut(t, src, i, fmt.Sprint("k", i), "new")
	}
	applyPut(t, dst, 1, "old", "1")
	b := fsmSnapshotBytes(t, src)
	r := &stallReader{Reader: bytes.NewReader(b), left: len(b) - 8192, there: make(chan struct{}), goOn: make(chan struct{})}
	there := r.there
	done := make(chan error, 1)
	go func() { done <- dst.Restore(r) }()
	<-there
	count := func(s *store.Store) int64 {
		res, err := s.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		return res.Count
	}
	if n := count(dst.store); n != 1 {
		t.Fatalf("%d keys are seen while the snapshot is read", n)
	}
	close(r.goOn)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if n := count(dst.store); n != 2000 {
		t.Fatalf("%d keys are seen after it", n)
	}
}
