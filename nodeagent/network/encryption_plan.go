package network

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

// wireGuardOverhead is what WireGuard adds to a packet, by the family that carries it: an outer IP header of 20 or 40
// bytes, 8 for UDP, 16 for its own header and 16 for the authentication tag.
var wireGuardOverhead = map[family]int{ipv4: 60, ipv6: 80}

// encryptionPlan is the WireGuard part of a plan. Two nodes use WireGuard if either requires it. They therefore stay
// connected while a change of the setting reaches one node after the other, and a node that requires encryption never
// has to make an exception.
type encryptionPlan struct {
	required bool // by this node
	mtu      int
	// nodes are reached through WireGuard. Each has only the pod CIDRs that are routed to it.
	nodes map[string]node
}

// active reports whether the node needs the WireGuard device.
func (e encryptionPlan) active() bool { return e.required || len(e.nodes) > 0 }

func newEncryptionPlan(self node, underlay family, underlayMTU int) encryptionPlan {
	e := encryptionPlan{required: self.requiresEncryption, mtu: underlayMTU - wireGuardOverhead[underlay], nodes: map[string]node{}}
	for _, block := range self.blocks { // On a smaller link, the kernel fragments the encrypted packets.
		e.mtu = max(e.mtu, minMTU[familyOf(block.Addr())])
	}
	return e
}

// withoutEncryption returns a copy of the nodes in which none requires encryption.
func withoutEncryption(nodes []node) []node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		nodes[i].requiresEncryption = false
	}
	return nodes
}

// reachEncrypted routes a pod CIDR of another node to the WireGuard device, which drops the packets until that node has
// published a key.
func (p *plan) reachEncrypted(o node, block netip.Prefix, endpoint netip.Addr) error {
	if familyOf(endpoint) != familyOf(p.underlay.ip) {
		return fmt.Errorf("its WireGuard endpoint is %s, but this node's is %s: give every host an address of the cluster's primary IP family", endpoint, p.underlay.ip)
	}
	f := familyOf(block.Addr())
	o.blocks = append(p.encryption.nodes[o.name].blocks, block)
	p.encryption.nodes[o.name] = o
	if ip := firstAddrOfFamily(f, o.ips); ip.IsValid() {
		p.tunnelSources[ip] = tunnelAddress(block)
	}
	p.routes = append(p.routes, route{dst: block, src: tunnelAddress(firstPrefixOfFamily(f, p.blocks)), link: wireGuardName})
	return nil
}

// tunnelEndpoints returns the nodes that are reached through VXLAN or WireGuard.
func (p plan) tunnelEndpoints() []tunnelPeer {
	peers := slices.Clone(p.tunnel)
	for _, o := range p.encryption.nodes {
		peers = append(peers, tunnelPeer{remote: o.tunnelEnd(familyOf(p.underlay.ip))})
	}
	return peers
}

// wireGuardPeers returns the peers of the device, and the names of the nodes whose key is missing or not unique.
// The node that has a key in the current peers keeps it, so that another node cannot disconnect it by copying the key.
// If no node has it yet, the key becomes a peer without an endpoint or allowed IPs. Only the owner of the private key can
// start a handshake, and the kernel records its address as the endpoint, which identifies the owner at the next sync.
func (p plan) wireGuardPeers(port uint16, clusterCIDRs []netip.Prefix, current map[wireguard.PublicKey]wireguard.Peer) (peers []wireguard.Peer, withoutKey []string) {
	keyUsers, ipUsers := map[wireguard.PublicKey]int{}, map[netip.Addr]int{}
	for _, o := range p.encryption.nodes {
		keyUsers[o.publicKey]++
	}
	for _, ip := range p.nodeIPs {
		ipUsers[ip]++
	}
	unassigned := maps.Clone(keyUsers)
	for _, o := range p.encryption.nodes {
		have, endpoint := current[o.publicKey], o.tunnelEnd(familyOf(p.underlay.ip))
		sentHandshake := len(have.AllowedIPs) == 0 && have.Endpoint.Addr() == endpoint && ipUsers[endpoint] == 1
		ownsKey := keyUsers[o.publicKey] == 1 || slices.Contains(have.AllowedIPs, o.blocks[0]) || sentHandshake
		if o.publicKey.IsZero() || !ownsKey {
			withoutKey = append(withoutKey, o.name)
			continue
		}
		delete(unassigned, o.publicKey)
		peer := wireguard.Peer{Key: o.publicKey, Endpoint: netip.AddrPortFrom(endpoint, port), AllowedIPs: slices.Clone(o.blocks)}
		// Connections that predate encryption use the node IP. A node reports that address itself, so it must not be
		// able to attract a pod's traffic with it.
		for _, f := range families {
			if ip := firstAddrOfFamily(f, o.ips); ipUsers[ip] == 1 && !firstPrefixOfFamily(f, clusterCIDRs).Contains(ip) {
				peer.AllowedIPs = append(peer.AllowedIPs, hostPrefix(ip))
			}
		}
		peers = append(peers, peer)
	}
	for key := range unassigned {
		if !key.IsZero() {
			peers = append(peers, wireguard.Peer{Key: key})
		}
	}
	return peers, withoutKey
}
