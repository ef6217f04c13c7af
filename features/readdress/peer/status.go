package peer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

// statusOf summarizes a move from the peers' reports and the leader's record.
func statusOf(m move, peers []peerView, record progress) readdressapi.ReaddressStatus {
	started := m.started(peers)
	s := readdressapi.ReaddressStatus{Mapping: m.Mapping.Strings(), Phase: readdressapi.ReaddressPlanned, Cancelled: m.isCancellation()}
	for _, p := range peers {
		t, listed := m.Peers[p.id]
		if !listed {
			t = transition{From: p.Address, To: p.Address}
		}
		if p.err == nil && !has(p.HostAddresses, p.Address) && !has(p.HostAddresses, t.To) {
			p.Problem = fmt.Sprintf("its host has %s instead of %s, so it needs another mapping", p.describeAddresses(), p.Address)
		}
		s.Changes = append(s.Changes, readdressapi.AddressChange{Kind: kindPeer, Name: p.Name, From: t.From, To: t.To, State: peerState(m, p, started), Problem: p.Problem})
	}
	if !started {
		return s
	}
	for _, name := range slices.Sorted(maps.Keys(record.Nodes)) {
		n := record.Nodes[name]
		s.Changes = append(s.Changes, readdressapi.AddressChange{Kind: kindNode, Name: name, From: n.From, To: n.To, State: n.State, Problem: n.Problem})
	}
	s.Waiting = waitingFor(m, peers, record, s.Changes)
	switch {
	case s.Waiting != "":
		s.Phase = readdressapi.ReaddressInProgress
	case slices.ContainsFunc(s.Changes, func(c readdressapi.AddressChange) bool { return c.State != readdressapi.AddressDone }):
		s.Phase = readdressapi.ReaddressPartial
	default:
		s.Phase = readdressapi.ReaddressComplete
	}
	return s
}

func peerState(m move, p peerView, started bool) readdressapi.AddressState {
	t, applied := m.Peers[p.id], slices.Contains(p.Applied, m.ID)
	switch {
	case p.err != nil:
		return readdressapi.AddressUnreachable
	case applied && p.Serving && p.Problem == "" && p.raftAddress == p.Address:
		return readdressapi.AddressDone
	case !applied && (!started || t.changes() && !p.hasOnly(t.To)):
		return readdressapi.AddressPending
	}
	return readdressapi.AddressUpdating
}

// waitingFor names the work in progress, or returns "" if only hosts that cannot be updated yet remain.
func waitingFor(m move, peers []peerView, record progress, changes []readdressapi.AddressChange) string {
	if i := slices.IndexFunc(changes, func(c readdressapi.AddressChange) bool { return c.Problem != "" }); i >= 0 {
		return fmt.Sprintf("%s %s: %s", strings.ToLower(changes[i].Kind), changes[i].Name, changes[i].Problem)
	}
	if !slices.ContainsFunc(peers, func(p peerView) bool { return p.Serving }) {
		return "a quorum of the peers to start at their new addresses"
	}
	if i := slices.IndexFunc(changes, func(c readdressapi.AddressChange) bool { return c.State == readdressapi.AddressUpdating }); i >= 0 {
		return strings.ToLower(changes[i].Kind) + " " + changes[i].Name
	}
	switch {
	case vipProblem(peers) != "":
		return "a usable virtual IP, because " + vipProblem(peers)
	case slices.Contains(record.ObjectsUpdated, m.ID):
		return ""
	case record.ObjectsProblem != "":
		return "the load balancers: " + record.ObjectsProblem + " (if this persists, correct or delete that object)"
	}
	return "a majority of the peers and the leader to switch, and to update the nodes and load balancers"
}
