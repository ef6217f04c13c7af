package nodepower

import (
	"context"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/power"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	ClusterID() uint64
	Members() []raftfsm.Member
	Expected() []raftfsm.Member
	Status(ctx context.Context) raftfsm.Status
}

// Membership presents the Raft members to package power.
type Membership struct{ Raft Raft }

// Peers returns all peers, including those that have not rejoined since a restore.
func (m Membership) Peers() []power.Peer {
	var peers []power.Peer
	for _, member := range slices.Concat(m.Raft.Members(), m.Raft.Expected()) {
		address, _ := netip.ParseAddr(hostport.Host(member.PeerAddr)) // Without an address, the peer is matched by name.
		if !slices.ContainsFunc(peers, func(p power.Peer) bool { return p.Name == member.Name }) {
			peers = append(peers, power.Peer{ID: member.ID.String(), Name: member.Name, Address: address.Unmap()})
		}
	}
	return peers
}

// Voters asks the voting peers, and returns by name whether each one can take part in a quorum.
func (m Membership) Voters(ctx context.Context) map[string]bool {
	voters := map[string]bool{}
	for _, p := range m.Raft.Status(ctx).Peers {
		if p.Member.Voter {
			voters[p.Member.Name] = operations.PeerHealth(p).Problem == ""
		}
	}
	return voters
}
