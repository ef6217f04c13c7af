package raftfsm

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"
)

// MemberState is what another member answered when it was asked for its state.
type MemberState struct {
	Member Member
	// Err is set if the member did not answer; the other fields are then zero. It wraps ErrRemoved if the member says that
	// the asking peer was removed.
	Err error
	// Leader is the leader that the member knows, or 0.
	Leader PeerID
	// LastIndex is the index of the last entry in its log.
	LastIndex uint64
	// CanVote is false while the member has lost its log or waits to be added.
	CanVote bool
}

// queryOtherMembers asks every member except self, concurrently.
func queryOtherMembers(members []Member, self PeerID, ask func(Member) (peerState, error)) []MemberState {
	members = slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ID == self })
	out := make([]MemberState, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			st, err := ask(m)
			out[i] = MemberState{Member: m, Err: err, Leader: st.Leader, LastIndex: st.Last, CanVote: err == nil && !st.Apart}
		})
	}
	wg.Wait()
	return out
}

// AskMembers asks the other members for their state, on behalf of the stopped peer that o was read from. clientTLS returns
// that peer's client configuration. It takes at most 5 s.
func (o *Offline) AskMembers(ctx context.Context, clientTLS func() (*tls.Config, error)) []MemberState {
	s := &streams{self: o.ID, cluster: func() uint64 { return o.Cluster }, removed: func() {}, tls: func() (server, client *tls.Config, err error) {
		client, err = clientTLS()
		return nil, client, err
	}}
	s.prepare()
	defer s.cancel()
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	return queryOtherMembers(o.Members, o.ID, func(m Member) (st peerState, err error) {
		conn, err := s.dial(ctx, m.ID, m.PeerAddr, protoRPC)
		if err != nil {
			return st, err
		}
		defer func() { _ = conn.Close() }()
		b, err := newRPCConn(conn).call(ctx, rpcStatus, nil)
		if err != nil {
			return st, err
		}
		if err := json.Unmarshal(b, &st); err != nil {
			return peerState{}, fmt.Errorf("decode the status of peer %v: %w", m.ID, err)
		}
		return st, nil
	})
}

// MayBePartitioned reports whether the cluster may be serving without this peer. Call it when the peer cannot get a
// read index. It is true if another member follows a leader, or if enough voters for a quorum are unreachable. It is
// false if the others report that they have no leader either, or if their hosts refuse the connection, which shows that
// they are down. It is also false while this peer waits for a busy leader or quorum. It takes at most one second.
func (n *Node) MayBePartitioned(ctx context.Context) bool {
	if n.detector.waitsForBusyPeer() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	members := n.Members()
	voters, silent := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
			n.detector.hostAnswers(m.ID) // This sends the probe whose result is needed below.
		}
	}
	for _, s := range queryOtherMembers(members, n.env.id, func(m Member) (peerState, error) { return n.peers.queryPeerState(ctx, m.ID) }) {
		if s.Leader != 0 && s.Leader != n.env.id {
			return true
		}
		if s.Member.Voter && s.Err != nil && !errors.Is(s.Err, syscall.ECONNREFUSED) && !n.detector.hostAnswers(s.Member.ID) {
			silent++
		}
	}
	return silent > voters/2
}
