package raftfsm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft assumes that a voter never loses its log or its vote. A voter that restarts with older state could help to elect
// a leader that lacks acknowledged writes, vote twice in one term, or confirm a deposed leader.
//
// Such a peer therefore stays out of elections and quorums until a leader readmits it. The leader demotes it to a
// learner, commits that change with a quorum of the other voters, and returns its term and log index. From then on the
// peer is treated like a new one: it follows leaders of that term or later, catches up, and is promoted. Its earlier
// votes and acknowledgements no longer matter, because every old quorum and every new quorum share a peer other than
// this one. That is Raft's own argument for single-server membership changes.
//
// A peer detects lost state in three ways:
//   - Its directory is empty.
//   - Its directory is older than the watermark, which is stored elsewhere (watermark.go).
//   - Another peer, asked at every start, has seen it further ahead. Each peer knows the latest boot in which this
//     one proposed anything, and the votes and acknowledgements that it received from this one. It stores them with
//     its own watermark.
//
// If a whole host is rolled back and no peer that saw its last run is reachable, the rollback looks like a crash.
// Remove such a peer and join it again.

type rejoinState int

const (
	stateChecking   rejoinState = iota // asking the other peers; incoming RPCs wait
	stateActive                        // takes part in elections and quorums
	stateNew                           // has no state; waits to be bootstrapped or admitted
	stateStale                         // has lost state; waits to be readmitted
	stateCatchingUp                    // admitted, but has not reached the index of its admission
)

// noElectionTimeout keeps Raft from starting an election.
const noElectionTimeout = 100 * 365 * 24 * time.Hour

// errNotAdmitted is the response to Raft RPCs until a leader has admitted this peer.
var errNotAdmitted = errors.New("this peer is new or lost its log: it is waiting for a leader to admit it")

// rejoiner keeps a new or stale peer out of elections and quorums until a leader has admitted it and it has caught up.
//
// The lock order is joinMu, watermarkStore.mu, mu.
type rejoiner struct {
	env       *nodeEnv
	storage   *raftStorage
	raft      *raftServer
	peers     *peerNetwork
	watermark *watermarkStore

	dirAtStartup raftDirState // the directory as it was at startup

	active atomic.Bool // state == stateActive, readable without mu

	mu                   sync.Mutex
	state                rejoinState
	staleReason          string        // why the peer's state is stale
	minLeaderTerm        uint64        // while catching up, leaders of earlier terms are rejected
	startupCheckDone     chan struct{} // closed when stateChecking ends
	lastError            string        // the last logged admission error
	admissionAttemptDone chan struct{} // closed and replaced after each admission attempt

	joinMu         sync.Mutex          // held during an admission attempt or a bootstrap
	leaderContacts chan raft.RPCHeader // a leader that contacted this peer and can admit it
}

// setInitialState compares the directory with the watermark. It must be called once, before Raft starts.
func (p *rejoiner) setInitialState(initial raftDirState) {
	p.dirAtStartup = initial
	reason, onlyMember := p.watermark.checkDirStale(initial)
	if reason != "" && initial.lastIndex > 0 && onlyMember {
		p.env.log.Error("this peer lost part of its state, but it is the only member and continues with the rest; check the disk, and compare with the newest snapshot", "why", reason)
		reason = ""
	}
	empty := initial.lastIndex == 0
	switch {
	case reason != "":
	case initial.logIncomplete:
		reason = "its raft directory was stale or empty at an earlier start"
	case empty && p.env.cfg.Member && len(initial.id.Left) == 0:
		reason = "its raft directory is empty"
	}
	switch {
	case reason != "":
		p.setState(stateStale, reason)
	case empty:
		p.setState(stateNew, "")
	}
}

// setState changes the state. The caller holds mu, unless Raft has not started yet.
func (p *rejoiner) setState(s rejoinState, reason string) {
	if p.state == stateChecking && s != stateChecking {
		close(p.startupCheckDone)
	}
	p.state, p.staleReason = s, reason
	p.active.Store(s == stateActive)
}

// currentState returns the state and, if the peer lost state, the reason.
func (p *rejoiner) currentState() (rejoinState, string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state, p.staleReason
}

// raftTimeoutsForState returns the Raft timeouts for the current state. With normal timeouts, a stale peer would start an election
// with its old configuration.
func (p *rejoiner) raftTimeoutsForState() (heartbeat, election time.Duration) {
	if s, _ := p.currentState(); s == stateActive || s == stateChecking {
		return p.env.cfg.libraryTimeout(), max(p.env.cfg.libraryTimeout(), maxElectionTime)
	}
	return noElectionTimeout, noElectionTimeout
}

func (p *rejoiner) applyRaftTimeouts() {
	rc := p.raft.ReloadableConfig()
	rc.HeartbeatTimeout, rc.ElectionTimeout = p.raftTimeoutsForState()
	if err := p.raft.ReloadConfig(rc); err != nil {
		p.env.fatal(fmt.Errorf("change raft's timeouts: %w", err)) // Unreachable: both pairs of timeouts are valid.
	}
}

// enableVoting lets this peer take part in elections and quorums. Its first vote waits until this run's watermark is
// written.
func (p *rejoiner) enableVoting() {
	p.watermark.activateAndUpdate(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.setState(stateActive, "")
	})
	p.applyRaftTimeouts()
}

// bootstrap makes this peer an initial member of a cluster. It returns raft.ErrCantBootstrap unless the peer is new.
func (p *rejoiner) bootstrap(c raft.Configuration) error {
	p.joinMu.Lock()
	defer p.joinMu.Unlock()
	if s, _ := p.currentState(); s != stateNew {
		return raft.ErrCantBootstrap
	}
	if err := p.env.await(p.raft.BootstrapCluster(c)); err != nil {
		return err
	}
	p.enableVoting()
	return nil
}

// waitActive waits for the startup check and then reports whether this peer is active.
func (p *rejoiner) waitActive() bool {
	if p.active.Load() {
		return true
	}
	select {
	case <-p.startupCheckDone:
	case <-p.env.stop:
	}
	return p.active.Load()
}

// filterRPC reports whether an incoming RPC may be passed to Raft. If not, filterRPC has responded to it.
func (p *rejoiner) filterRPC(r raft.RPC) bool {
	if p.waitActive() {
		return true
	}
	var from raft.RPCHeader
	var term uint64
	switch c := r.Command.(type) {
	case *raft.RequestVoteRequest:
		t, _ := p.peers.trans.role()
		r.Respond(&raft.RequestVoteResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: t}, nil)
		return false
	case *raft.RequestPreVoteRequest:
		t, _ := p.peers.trans.role()
		r.Respond(&raft.RequestPreVoteResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: t}, nil)
		return false
	case *raft.AppendEntriesRequest:
		from, term = c.RPCHeader, c.Term
	case *raft.InstallSnapshotRequest:
		from, term = c.RPCHeader, c.Term
	}
	if len(from.ID) > 0 && p.acceptsLeader(from, term) {
		return true
	}
	if r.Reader != nil {
		_, _ = io.Copy(io.Discard, r.Reader) // Drain the body, because the connection is reused.
	}
	r.Respond(nil, errNotAdmitted)
	return false
}

// acceptsLeader reports whether a leader's RPC may pass. If this peer is not admitted yet, the RPC waits while the peer
// asks that leader for admission.
func (p *rejoiner) acceptsLeader(from raft.RPCHeader, term uint64) bool {
	p.mu.Lock()
	s, attemptDone := p.state, p.admissionAttemptDone
	p.mu.Unlock()
	if s == stateNew || s == stateStale {
		select {
		case p.leaderContacts <- from:
		default:
		}
		select {
		case <-attemptDone:
		case <-time.After(2 * time.Second): // shorter than Raft's RPC timeout
		case <-p.env.stop:
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state == stateActive || p.state == stateCatchingUp && term >= p.minLeaderTerm
}

// run checks this peer's state with the other peers, and then requests admission from leaders for as long as needed.
func (p *rejoiner) run() {
	if s, _ := p.currentState(); s == stateChecking {
		if reason := p.staleReasonFromPeers(); reason != "" {
			p.mu.Lock()
			p.setState(stateStale, reason)
			p.mu.Unlock()
			p.applyRaftTimeouts()
			if err := p.storage.markLogIncomplete(); err != nil {
				p.env.fatal(err)
			}
		} else {
			p.enableVoting()
		}
	}
	if s, reason := p.currentState(); s == stateStale {
		p.env.log.Error("this peer restarted with stale state: it cannot vote until a leader has brought it up to date", "why", reason)
	}
	for {
		select {
		case <-p.env.stop:
			return
		case h := <-p.leaderContacts:
			ok := p.requestAdmission(h)
			p.mu.Lock()
			close(p.admissionAttemptDone)
			p.admissionAttemptDone = make(chan struct{})
			p.mu.Unlock()
			if !ok {
				select {
				case <-p.env.stop:
				case <-time.After(admissionRetryInterval):
				}
			}
		}
	}
}

// incompleteMarkerPath returns the file that marks the log as incomplete. It is inside the log directory, so that it
// moves with the log.
func incompleteMarkerPath(dir string) string { return filepath.Join(dir, walDir, "behind") }

// markLogIncomplete records that the log must not be trusted. If the correct directory was only missing and comes back, it
// has no marker.
func (rs *raftStorage) markLogIncomplete() error {
	if err := replaceFile(rs.files, incompleteMarkerPath(rs.env.cfg.Dir), []byte("see raftfsm/rejoin.go\n")); err != nil {
		return fmt.Errorf("mark the raft log as incomplete: %w", err)
	}
	return nil
}

// markLogComplete removes the marker that markLogIncomplete wrote.
func (rs *raftStorage) markLogComplete() error {
	return rs.files.Delete(filepath.Split(incompleteMarkerPath(rs.env.cfg.Dir)))
}

// peerProgress is the progress of a peer, as observed by another peer.
type peerProgress struct {
	Boot      uint64 `json:"boot,omitempty"` // the latest boot in which the peer proposed anything
	Term      uint64 `json:"term,omitempty"` // the last term in which it voted for the observer
	LastTerm  uint64 `json:"lastTerm,omitempty"`
	LastIndex uint64 `json:"lastIndex,omitempty"` // the last entry that it acknowledged to the observer
}

// merge returns the newest values of s and o.
func (s peerProgress) merge(o peerProgress) peerProgress {
	if entryBefore(s.LastTerm, s.LastIndex, o.LastTerm, o.LastIndex) {
		s.LastTerm, s.LastIndex = o.LastTerm, o.LastIndex
	}
	s.Boot, s.Term = max(s.Boot, o.Boot), max(s.Term, o.Term)
	return s
}

// staleReason explains why the directory is behind the observed progress, or returns "" if it is not. boot identifies
// the current run.
func (s peerProgress) staleReason(h raftDirState, boot uint64) string {
	switch {
	case s.Boot > h.id.Boot && s.Boot != boot:
		return "its raft directory is from an earlier start, according to another peer"
	case entryBefore(h.lastTerm, h.lastIndex, s.LastTerm, s.LastIndex):
		return fmt.Sprintf("its raft log ends at entry %d, but another peer saw it acknowledge entry %d", h.lastIndex, s.LastIndex)
	case s.Term > h.term:
		return fmt.Sprintf("its raft term is %d, but another peer saw it vote in term %d", h.term, s.Term)
	}
	return ""
}

// staleReasonFromPeers asks the members what progress they observed of this peer, and returns a reason if its state is stale.
// It takes no longer than Raft waits before an election.
func (p *rejoiner) staleReasonFromPeers() (reason string) {
	ctx, cancel := context.WithTimeout(p.env.ctx, p.env.cfg.HeartbeatTimeout)
	defer cancel()
	answers := make(chan string)
	asked := 0
	for _, s := range p.raft.GetConfiguration().Configuration().Servers {
		id, err := ParsePeerID(string(s.ID))
		if err != nil || id == p.env.id {
			continue
		}
		asked++
		p.env.wg.Go(func() {
			for {
				st, err := p.peers.queryPeerState(ctx, id)
				if differentClusters(st.SeenIn, p.dirAtStartup.clusterID) {
					st.Seen = peerProgress{}
				}
				if err == nil || errors.Is(err, errRefused) {
					answers <- st.Seen.staleReason(p.dirAtStartup, p.env.boot)
					return
				}
				select {
				case <-time.After(redialAfter): // The other peer may be starting too.
				case <-ctx.Done():
					answers <- ""
					return
				}
			}
		})
	}
	for range asked {
		if w := <-answers; w != "" {
			reason = w
		}
	}
	return reason
}

// admissionResponse is the response to rpcTakeIn: the term and index that the admitted peer must reach.
type admissionResponse struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// admissionRetryInterval is the delay between admission attempts.
const admissionRetryInterval = 200 * time.Millisecond

// requestAdmission asks the leader that sent h to admit this peer. It returns false if the request should be retried.
func (p *rejoiner) requestAdmission(h raft.RPCHeader) bool {
	p.joinMu.Lock()
	defer p.joinMu.Unlock()
	s, reason := p.currentState()
	if s != stateNew && s != stateStale {
		return true
	}
	id, err := ParsePeerID(string(h.ID))
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(p.env.ctx, p.env.cfg.RequestTimeout)
	defer cancel()
	var target admissionResponse
	b, err := p.sendAdmissionRPC(ctx, id, string(h.Addr))
	if err == nil {
		err = json.Unmarshal(b, &target)
	}
	if err != nil {
		if !tryElsewhere(err) && p.lastError != err.Error() && !p.env.stopping() {
			p.lastError = err.Error()
			p.env.log.Warn("the leader has not admitted this peer yet; retrying", "leader", id.String(), "error", err)
		}
		return false
	}
	if err := p.storage.markLogIncomplete(); err != nil { // The log is incomplete until catchUp finishes.
		p.env.fatal(err)
		return false
	}
	p.mu.Lock()
	p.minLeaderTerm = target.Term
	p.setState(stateCatchingUp, reason)
	p.mu.Unlock()
	p.applyRaftTimeouts()
	p.env.wg.Go(func() { p.catchUp(target) })
	return true
}

func (p *rejoiner) sendAdmissionRPC(ctx context.Context, id PeerID, addr string) ([]byte, error) {
	c, err := p.peers.streams.dial(ctx, id, addr, protoRPC)
	if err != nil {
		return nil, err
	}
	r := newRPCConn(c)
	defer r.fail(errors.New("done"))
	return r.call(ctx, rpcTakeIn, nil)
}

// catchUp waits until this peer reaches the term and index of its admission, and then activates it.
func (p *rejoiner) catchUp(target admissionResponse) {
	for p.raft.CommitIndex() < target.Index || p.raft.CurrentTerm() < target.Term {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-p.env.stop:
			return
		}
	}
	_, reason := p.currentState()
	p.enableVoting()
	if err := p.storage.markLogComplete(); err != nil {
		p.env.log.Warn("cannot remove the incomplete-log marker; this peer will need readmission at its next start", "error", err)
	}
	if reason != "" {
		p.env.log.Info("this peer has caught up and will be promoted to voter again", "index", target.Index)
	}
}

// admitLearner runs on the leader and admits a peer that is new or lost its log as a learner. In the returned term, a
// quorum without that peer committed an entry after the request arrived.
func (ms *membership) admitLearner(ctx context.Context, id PeerID) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, ms.env.cfg.RequestTimeout)
	defer cancel()
	select {
	case ms.changing <- struct{}{}:
		defer func() { <-ms.changing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	term := ms.lead.readyTerm()
	if term == 0 {
		return nil, errNotReady
	}
	s, ok := ms.raft.server(id)
	if !ok {
		return nil, fmt.Errorf("admit peer %v: %w", id, ErrNotMember)
	}
	m, _ := ms.fsm.member(id)
	m.ID = id
	if s.Suffrage == raft.Voter {
		ms.env.log.Warn("a voter lost its log: demoting it to learner until it has caught up", "peer", id.String())
		m.WantsVote = true // Record this before the demotion, so that any later leader promotes the peer.
		if err := ms.prop.recordMember(ctx, m); err != nil {
			return nil, fmt.Errorf("admit peer %v: %w", id, err)
		}
		if err := ms.env.awaitConfigChange(ctx, ms.raft.DemoteVoter(s.ID, 0, timeLeft(ctx, ms.env.cfg.RequestTimeout))); err != nil {
			return nil, fmt.Errorf("admit peer %v: %w", id, err)
		}
	}
	// Commit an entry without that peer. A command is used because followers learn of its commit immediately.
	if err := ms.prop.recordMember(ctx, m); err != nil {
		return nil, fmt.Errorf("admit peer %v: %w", id, err)
	}
	target := admissionResponse{Term: term}
	target.Index, _ = ms.fsm.applied()
	if ms.lead.readyTerm() != term {
		return nil, errNotReady
	}
	return json.Marshal(target)
}
