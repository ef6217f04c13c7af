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

// leadsIn reports whether this peer is the leader of term. The term is read twice because it may change meanwhile.
func (srv *raftServer) leadsIn(term uint64) bool {
	return srv.CurrentTerm() == term && srv.State() == raft.Leader && srv.CurrentTerm() == term
}

// replicatesTo reports whether this peer is the leader of term and has a member with the given ID and address.
func (srv *raftServer) replicatesTo(term uint64, id raft.ServerID, addr raft.ServerAddress) bool {
	return srv.leadsIn(term) && slices.ContainsFunc(srv.GetConfiguration().Configuration().Servers, func(s raft.Server) bool {
		return s.ID == id && s.Address == addr
	})
}

// hasQuorum calls counts for every other voter, and reports whether those that count form a quorum with this peer.
func (srv *raftServer) hasQuorum(counts func(PeerID) bool) bool {
	voters, counted := 0, 0
	for _, s := range srv.GetConfiguration().Configuration().Servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if id, err := ParsePeerID(string(s.ID)); err == nil && (id == srv.env.id || counts(id)) {
			counted++
		}
	}
	return counted > voters/2
}

// rpcHeader returns the header of this peer's Raft requests.
func (srv *raftServer) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(srv.env.id.String()), Addr: []byte(srv.env.cfg.AdvertisePeer)}
}
