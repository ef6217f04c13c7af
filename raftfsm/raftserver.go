package raftfsm

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// raftServer is the local hashicorp/raft instance, with lookups in its membership configuration.
type raftServer struct {
	// Raft is nil until Node.startRaft, because Raft needs the components that in turn refer to it.
	*raft.Raft
	env *nodeEnv
	fsm *fsm

	hasBeenVoter atomic.Bool // this peer has been seen as a voter during this run
}

// isLearner implements Node.Learner.
func (srv *raftServer) isLearner() bool {
	if srv.hasBeenVoter.Load() {
		return false
	}
	s, ok := srv.server(srv.env.id)
	if ok && s.Suffrage == raft.Voter {
		srv.hasBeenVoter.Store(true)
		return false
	}
	return ok
}

// members implements Node.Members.
func (srv *raftServer) members() []Member {
	servers := srv.GetConfiguration().Configuration().Servers
	var out []Member
	for _, s := range servers {
		id, err := ParsePeerID(string(s.ID))
		if err != nil {
			continue
		}
		m, ok := srv.fsm.member(id)
		if !ok {
			m = Member{ID: id}
		}
		m.PeerAddr = string(s.Address)
		m.Voter = s.Suffrage == raft.Voter
		out = append(out, m)
	}
	slices.SortFunc(out, compareMembers)
	return out
}

// server looks up a peer in the Raft configuration.
func (srv *raftServer) server(id PeerID) (raft.Server, bool) {
	for _, s := range srv.GetConfiguration().Configuration().Servers {
		if string(s.ID) == id.String() {
			return s, true
		}
	}
	return raft.Server{}, false
}

// sinceLeaderContact returns the time since the last contact with a leader, or 0 on the leader.
func (srv *raftServer) sinceLeaderContact() time.Duration {
	if srv.State() == raft.Leader {
		return 0
	}
	last := srv.LastContact()
	if last.IsZero() {
		return time.Since(srv.env.startTime)
	}
	return time.Since(last)
}

// peerByAddress returns the member that has the given address.
func (srv *raftServer) peerByAddress(addr string) (PeerID, bool) {
	for _, s := range srv.GetConfiguration().Configuration().Servers {
		if string(s.Address) == addr {
			id, err := ParsePeerID(string(s.ID))
			return id, err == nil
		}
	}
	return 0, false
}
