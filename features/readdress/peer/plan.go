package peer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
)

// The kinds of peer.AddressChange that are not API objects.
const (
	kindPeer = "Peer"
	kindNode = "Node"
	kindVIP  = "VirtualIP"
)

// newMove applies a mapping to the peers and the virtual IP. earlier holds the moves that precede it.
func newMove(mapping addressmap.Mapping, earlier []move, peers []peerView, vip string) move {
	m := move{Mapping: mapping, Peers: map[string]transition{}, VIP: transition{From: vip, To: mapping.Translate(vip)}}
	for _, p := range peers {
		from := p.Address
		// For a peer that has not completed an earlier move, the mapping may name either of its addresses.
		if assigned := addressAfter(except(earlier, p.Applied), p.id, from); mapping.Translate(from) == from && mapping.Translate(assigned) != assigned {
			from = assigned
		}
		m.Peers[p.id] = transition{From: from, To: mapping.Translate(from)}
	}
	return m
}

// repeats reports whether m asks nothing of the peers beyond the earlier move.
func (m move) repeats(earlier move) bool {
	for id, t := range m.Peers {
		if t.changes() && earlier.Peers[id].To != t.To {
			return false
		}
	}
	return slices.Equal(m.Mapping, earlier.Mapping)
}

// started reports whether a peer has applied the move or is about to.
func (m move) started(peers []peerView) bool {
	members := map[string]string{}
	for _, p := range peers {
		if t := m.Peers[p.id]; slices.Contains(p.Applied, m.ID) || t.changes() && p.hasOnly(t.To) {
			return true
		}
		members[p.id] = p.raftAddress
	}
	return m.underway(members)
}

// hasOnly reports whether the peer's host has the address, and no longer a different address that the peer uses.
func (p peerView) hasOnly(address string) bool {
	return has(p.HostAddresses, address) && (address == p.Address || !has(p.HostAddresses, p.Address))
}

// describeAddresses lists the first few routable addresses of the peer's host.
func (p peerView) describeAddresses() string {
	const maxListed = 4
	var listed []string
	for _, address := range p.HostAddresses {
		if address.IsGlobalUnicast() && len(listed) < maxListed {
			listed = append(listed, address.String())
		}
	}
	return cmp.Or(strings.Join(listed, ", "), "no address")
}

// checkPeers refuses a move that a reachable peer could not complete.
func checkPeers(m move, peers []peerView) error {
	for _, p := range peers {
		switch t := m.Peers[p.id]; {
		case p.err != nil || has(p.HostAddresses, p.Address) || has(p.HostAddresses, t.To):
		case t.changes():
			return fmt.Errorf("the host of peer %s has neither its old address %s nor the new address %s, but %s: correct the mapping", p.Name, p.Address, t.To, p.describeAddresses())
		default:
			return fmt.Errorf("the host of peer %s no longer has its address %s, and no mapping covers it: add %[2]s=NEW", p.Name, p.Address)
		}
	}
	return nil
}

// checkNetworks refuses a mapping that touches the pod or Service networks.
func checkNetworks(mapping addressmap.Mapping, cluster peer.Cluster) error {
	networks, err := cluster.Networks()
	if err != nil {
		return err
	}
	for _, rule := range mapping {
		for _, cidr := range networks.All() {
			if slices.ContainsFunc([]pool.Range{rule.From, rule.To}, func(r pool.Range) bool { return r.Contains(cidr.Addr()) || cidr.Contains(r.First) }) {
				return fmt.Errorf("%s overlaps the pod or Service network %s, which cannot change: use addresses outside it", rule, cidr)
			}
		}
	}
	return nil
}

// checkCollisions refuses changes that give two different addresses the same new one. The node on a peer's host may have
// registered the new address already.
func checkCollisions(changes []readdressapi.AddressChange) error {
	users := map[string]readdressapi.AddressChange{}
	for _, c := range changes {
		other, used := users[c.To]
		sameHost := other.Kind == kindPeer && c.Kind == kindNode && (other.Name == c.Name || c.From == c.To && other.State == readdressapi.AddressUpdating)
		if used && other.From != c.From && !sameHost {
			return fmt.Errorf("%s %s and %s %s would both have the address %s: correct the mapping", other.Kind, other.Name, c.Kind, c.Name, c.To)
		}
		users[c.To] = c
	}
	return nil
}
