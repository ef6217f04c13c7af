package raftfsm

import "github.com/hashicorp/raft"

// hashicorp/raft has no call to step down or to start an election, and its leader lease cannot be changed at run time.
// The transport gets both effects by handing the local Raft ordinary requests. Each causes a transition that the protocol
// allows at any time, and none touches the log or the stored vote. TestLocalRPC_Transitions pins this behavior.

var localHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// leaderlessHeartbeat returns a heartbeat without a sender. Raft ignores it if it is in a later term. Otherwise Raft
// moves to that term and has no leader, and a leader becomes a follower.
func leaderlessHeartbeat(term uint64) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{RPCHeader: localHeader, Term: term}
}

// forgetLeader gives up the leader of term, which may be this peer, if condition holds. It reports whether it did.
func (t *transport) forgetLeader(term uint64, condition func() bool) bool {
	t.delivering.Lock()
	defer t.delivering.Unlock()
	return t.awaitMainLoop() && condition() && t.callLocal(leaderlessHeartbeat(term))
}

// startElection makes this peer a candidate in a new term if condition holds. It reports whether it did.
func (t *transport) startElection(condition func() bool) bool {
	t.delivering.Lock()
	defer t.delivering.Unlock()
	return t.awaitMainLoop() && condition() && t.endCandidacy() && t.callLocal(&raft.TimeoutNowRequest{RPCHeader: localHeader})
}

// endCandidacy prepares for a TimeoutNow request, which has no effect on a candidate. Only a later term ends every kind
// of candidacy.
func (t *transport) endCandidacy() bool {
	term, state := t.role()
	return state != raft.Candidate || t.callLocal(leaderlessHeartbeat(term+1))
}

// awaitMainLoop waits until Raft has finished its current work, so that a condition sees the result. A member's term is
// never 0, so Raft ignores the request.
func (t *transport) awaitMainLoop() bool { return t.callLocal(leaderlessHeartbeat(0)) }

// callLocal waits until Raft has processed a request. It returns false if the transport closes first.
func (t *transport) callLocal(request any) bool {
	response := make(chan raft.RPCResponse, 1)
	select {
	case t.in <- raft.RPC{Command: request, RespChan: response}:
	case <-t.stop:
		return false
	}
	select {
	case r := <-response:
		return r.Error == nil
	case <-t.stop:
		return false
	}
}

// deliver passes the request of another peer to Raft's main loop.
func (t *transport) deliver(r raft.RPC) {
	t.delivering.Lock()
	defer t.delivering.Unlock()
	switch request := r.Command.(type) {
	case *raft.RequestPreVoteRequest:
		// The main loop may be storing a vote, which the decision must take into account.
		if t.awaitMainLoop() && !t.onPreVoteRequest(request) {
			term, _ := t.role()
			r.Respond(&raft.RequestPreVoteResponse{RPCHeader: localHeader, Term: term}, nil)
			return
		}
	case *raft.TimeoutNowRequest:
		t.endCandidacy() // The loser of an election can remain a candidate until the library's timeout.
	}
	select {
	case t.in <- r:
	case <-t.stop:
		r.Respond(nil, raft.ErrTransportShutdown)
	}
}
