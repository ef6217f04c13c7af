package raftfsm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// Why the term is enough (own read index, not raft.VerifyLeader): a write that was acknowledged before
// the read arrived, by a leader of a later term than ours, was preceded by that leader's election, in which
// a majority moved to the later term before it voted. Terms never go back. So if after the arrival a
// majority still is in our term, no later leader had acknowledged anything, and our commit index at the
// arrival covers all acknowledged writes, given that we had committed an entry of our own term.

// round is one confirmation that serves all who joined before it began.
type round struct {
	done  chan struct{}
	index uint64
	err   error
}

// confirmer runs rounds, one at a time, at the leader.
type confirmer struct {
	env     *nodeEnv
	storage *raftStorage
	raft    *raftServer
	peers   *peerNetwork
	lead    *leadTracker
	active  func() bool // reports whether this peer takes part in elections and quorums

	mu      sync.Mutex
	next    *round
	running bool
}

// index returns the commit index as of a moment after the call, having made sure of being leader then.
func (c *confirmer) index(ctx context.Context) (uint64, error) {
	c.mu.Lock()
	if c.next == nil {
		c.next = &round{done: make(chan struct{})}
	}
	r := c.next
	if !c.running {
		c.running = true
		c.env.wg.Go(c.run)
	}
	c.mu.Unlock()
	select {
	case <-r.done:
		return r.index, r.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

func (c *confirmer) run() {
	for {
		c.mu.Lock()
		r := c.next
		c.next = nil
		if r == nil {
			c.running = false
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		r.index, r.err = c.confirm()
		close(r.done)
	}
}

var errNotReady = errors.New("this peer is not the leader, or has not yet committed an entry of its term")

// confirm asks a majority of the voters whether they still are in this leader's term.
func (c *confirmer) confirm() (uint64, error) {
	changed := c.lead.current().changed
	term := c.lead.readyTerm()
	if term == 0 {
		return 0, errNotReady
	}
	// What raft has committed beyond the leader's own disk was acknowledged to nobody yet; see ahead.go.
	index := c.storage.logs.commitCap(c.raft.CommitIndex())
	ctx, cancel := context.WithTimeout(c.env.ctx, c.env.cfg.libraryTimeout())
	defer cancel()
	voters, acks := 0, 0
	answers := make(chan error, len(c.raft.GetConfiguration().Configuration().Servers))
	asked := 0
	body := binary.BigEndian.AppendUint64(nil, term)
	for _, s := range c.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		id, err := ParsePeerID(string(s.ID))
		if err != nil {
			continue
		}
		if id == c.env.id {
			acks++
			continue
		}
		if asked++; asked > cap(answers) {
			break // the configuration grew meanwhile: the next round sees it
		}
		c.env.wg.Go(func() {
			_, err := c.peers.rpc.call(ctx, id, classControl, rpcConfirm, body)
			answers <- err
		})
	}
	need := voters/2 + 1
	var last error
	for i := 0; acks < need && i < asked; i++ {
		select {
		case err := <-answers:
			if err != nil {
				last = err
			} else {
				acks++
			}
		case <-changed:
			return 0, errNotReady
		}
	}
	if acks < need {
		return 0, fmt.Errorf("%d of %d voters confirmed the leader in term %d, %d are needed: %w", acks, voters, term, need, last)
	}
	// This peer's own answer, given after the read arrived like the others'.
	if c.lead.readyTerm() != term {
		return 0, errNotReady
	}
	return index, nil
}

// ownConfirmation returns the body of a follower's read index request: its current term, or nothing if it must not count
// towards a quorum. Call it after the reads have arrived.
func (c *confirmer) ownConfirmation() []byte {
	if !c.active() {
		return nil
	}
	return binary.BigEndian.AppendUint64(nil, c.raft.CurrentTerm())
}

// indexConfirmedBy returns the commit index without a round if the follower's ownConfirmation names this leader's term and
// the two peers are a quorum. The index is valid only for that follower's request.
func (c *confirmer) indexConfirmedBy(follower PeerID, confirmation []byte) (index uint64, ok bool) {
	term := c.lead.readyTerm()
	if term == 0 || len(confirmation) != 8 || binary.BigEndian.Uint64(confirmation) != term {
		return 0, false
	}
	index = c.storage.logs.commitCap(c.raft.CommitIndex())
	return index, c.raft.hasQuorum(func(id PeerID) bool { return id == follower }) && c.lead.readyTerm() == term
}

// confirmHere answers a leader that asks whether its term is still ours.
func (c *confirmer) confirmHere(body []byte) error {
	if len(body) != 8 {
		return errRecord
	}
	if !c.active() {
		return &rpcError{codeNotReady, errNotAdmitted.Error()}
	}
	asked := binary.BigEndian.Uint64(body)
	if term := c.raft.CurrentTerm(); term != asked {
		return &rpcError{codeNotReady, fmt.Sprintf("this peer is in term %d, not %d", term, asked)}
	}
	return nil
}

// reader batches the linearizable reads of this peer.
type reader struct {
	env      *nodeEnv
	fsm      *fsm
	peers    *peerNetwork
	lead     *leadTracker
	confirms *confirmer

	mu      sync.Mutex
	waiting []chan error
	wake    chan struct{}

	lastSuccess atomic.Pointer[time.Time] // of a round, even one whose callers had given up
}

// slowReadWindow is how long after the last successful read a peer with a leader still counts as merely slow.
const slowReadWindow = 20 * time.Second

// MayBeSlow reports whether load can explain that a ReadIndex call missed a short deadline: this peer still has a
// leader, its disk works, and a read has completed in the last 20 s. It does not block.
func (n *Node) MayBeSlow() bool {
	last, disk := n.reads.lastSuccess.Load(), n.storage.disk
	return n.lead.current().id != 0 && !disk.stalled.Load() && !disk.full.Load() && !n.slowDisk.outlier.Load() &&
		last != nil && time.Since(*last) < slowReadWindow
}

// ReadIndex returns when the local store holds every write that was acknowledged anywhere before the call.
// Errors: rpctypes.ErrGRPCNoLeader, ErrGRPCTimeout, ErrStopped, or that of ctx.
func (n *Node) ReadIndex(ctx context.Context) error { return n.reads.wait(ctx) }

// wait implements Node.ReadIndex.
func (r *reader) wait(ctx context.Context) error {
	if stale := r.env.cfg.faults.staleReads; stale != nil && stale() {
		return nil
	}
	began := time.Now()
	defer func() { r.env.metrics.readIndex.Observe(time.Since(began).Seconds()) }()
	ch := make(chan error, 1)
	r.mu.Lock()
	r.waiting = append(r.waiting, ch)
	r.mu.Unlock()
	select {
	case r.wake <- struct{}{}:
	default:
	}
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		if r.lead.current().id == 0 {
			return rpctypes.ErrGRPCNoLeader
		}
		return rpctypes.ErrGRPCTimeout
	case <-r.env.stop:
		return ErrStopped
	}
}

func (r *reader) run() {
	slots := make(chan struct{}, 2)
	for {
		select {
		case <-r.env.stop:
			return
		case <-r.wake:
		}
		select {
		case slots <- struct{}{}:
		case <-r.env.stop:
			return
		}
		r.mu.Lock()
		batch := r.waiting
		r.waiting = nil
		r.mu.Unlock()
		r.env.wg.Go(func() {
			defer func() { <-slots }()
			if len(batch) == 0 {
				return
			}
			err := r.round()
			for _, ch := range batch {
				ch <- err
			}
		})
	}
}

// round tries until it succeeds or the request timeout has passed: a read may be tried again at will.
func (r *reader) round() error {
	ctx, cancel := context.WithTimeout(r.env.ctx, r.env.cfg.RequestTimeout)
	defer cancel()
	for {
		who := r.lead.current()
		index, err := r.index(ctx, who)
		if err == nil {
			select {
			case <-r.fsm.reached(index):
				r.lastSuccess.Store(new(time.Now()))
				return nil
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		var pause <-chan time.Time
		if who.id != 0 {
			pause = time.After(retryAfter)
		}
		select {
		case <-pause:
		case <-who.changed:
		case <-ctx.Done():
			switch {
			case r.env.stopping():
				return ErrStopped
			case who.id == 0:
				return rpctypes.ErrGRPCNoLeader
			}
			r.env.log.Debug("read index timed out", "leader", who.id.String(), "error", err)
			return rpctypes.ErrGRPCTimeout
		}
	}
}

func (r *reader) index(ctx context.Context, who leader) (uint64, error) {
	switch {
	case who.id == 0:
		return 0, rpctypes.ErrGRPCNoLeader
	case who.self:
		return r.confirms.index(ctx)
	}
	// A leader that hangs must not hold up the reads for the whole timeout.
	ctx, cancel := context.WithTimeout(ctx, max(4*r.env.cfg.HeartbeatTimeout, r.env.cfg.libraryTimeout()))
	defer cancel()
	go func() { // with patient peers that is longer than a read lasts
		select {
		case <-who.changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	b, err := r.peers.rpc.call(ctx, who.id, classControl, rpcReadIndex, r.confirms.ownConfirmation())
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, errRecord
	}
	return binary.BigEndian.Uint64(b), nil
}
