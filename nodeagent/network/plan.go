package network

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

var (
	// vxlanOverhead is what VXLAN adds to a packet, by the family that carries it: outer IP 20 or 40, UDP 8, VXLAN 8,
	// inner Ethernet 14 bytes.
	vxlanOverhead = map[family]int{ipv4: 50, ipv6: 70}
	// minMTU is the least that a host must be able to receive whole (RFC 791, RFC 8200).
	minMTU = map[family]int{ipv4: 576, ipv6: 1280}
)

// errNoAddress is the problem of a node that has not reported its addresses yet.
var errNoAddress = errors.New("it has no InternalIP")

// node is what the network must know of a Node.
type node struct {
	name   string
	ips    []netip.Addr
	blocks []netip.Prefix // its pods' addresses

	requiresEncryption bool
	publicKey          wireguard.PublicKey
}

// tunnelEnd is the address at which a node takes VXLAN. Every node comes to the same one for it, also when the cluster
// gains a family.
func (n node) tunnelEnd(primary family) netip.Addr {
	if a := firstAddrOfFamily(primary, n.ips); a.IsValid() || len(n.ips) == 0 {
		return a
	}
	return n.ips[0]
}

// uplink is the interface that carries one of the node's addresses.
type uplink struct {
	name   string
	index  int
	mtu    int
	ip     netip.Addr
	onLink netip.Prefix // the segment: addresses reached without a gateway
	// routed means that tunnel packets leave by other interfaces too, so the tunnel must not be bound to this one.
	routed bool
}

// uplinks lacks a family of which the node has no address.
type uplinks map[family]uplink

// route leads to another node's pods, or to Services.
type route struct {
	dst      netip.Prefix
	via, src netip.Addr // either may be invalid
	link     string
}

// tunnelPeer is a node reached over VXLAN, for one family of pods.
type tunnelPeer struct {
	ip     netip.Addr // what routes name it by
	mac    net.HardwareAddr
	remote netip.Addr // its address on the underlay
}

// plan is what the kernel should hold for the pod network.
type plan struct {
	blocks    []netip.Prefix // of this node, the primary family first
	podMTU    int
	routes    []route // sorted by destination
	underlay  uplink  // carries the tunnel, for both families of pods
	tunnelMTU int
	tunnel    []tunnelPeer // the VXLAN device exists when it is not empty
	// direct are destinations, besides the cluster CIDRs, that see pods'
	// own addresses: nodes on this segment know the way back.
	direct []netip.Addr
	// tunnelSources maps the address of a node behind the tunnel to the address from which it sends through it.
	tunnelSources map[netip.Addr]netip.Addr
	problems      []error // with nodes that were left out

	nodeIPs    []netip.Addr // of all nodes, including this one
	encryption encryptionPlan
}

// VXLANMode says when the tunnel is used.
type VXLANMode string

// The VXLAN modes.
const (
	VXLANAuto   VXLANMode = "auto"   // to nodes on other segments, and where one of the two lacks the pods' family
	VXLANAlways VXLANMode = "always" // to every node: where the network drops pod addresses
	VXLANNever  VXLANMode = "never"  // the operator routes between segments
)

// makePlan decides from self, its uplinks and the other nodes, for the families of self's blocks: it has at least one,
// the primary first. Problems are nodes that could not be taken up.
func makePlan(self node, ups uplinks, others []node, mode VXLANMode, mtu int) (plan, []error) {
	primary := familyOf(self.blocks[0].Addr())
	under := familyOf(self.tunnelEnd(primary))
	p := plan{blocks: self.blocks, underlay: ups[under], tunnelSources: map[netip.Addr]netip.Addr{}}
	p.podMTU = cmp.Or(p.underlay.mtu, 1500)
	p.tunnelMTU = max(p.podMTU-vxlanOverhead[under], minMTU[ipv4])
	p.encryption, p.nodeIPs = newEncryptionPlan(self, under, p.podMTU), slices.Clone(self.ips)
	for _, o := range others {
		p.nodeIPs = append(p.nodeIPs, o.ips...)
	}
	// Where two nodes claim the same addresses, the first by name has them,
	// on every node alike; this node's own come before any other's.
	others = slices.Clone(others)
	slices.SortFunc(others, func(a, b node) int { return cmp.Compare(a.name, b.name) })
	var problems []error
	for _, own := range self.blocks {
		f := familyOf(own.Addr())
		var taken prefixOwners
		taken.add(own, self.name)
		for _, o := range others {
			block := firstPrefixOfFamily(f, o.blocks)
			if o.name == self.name || !block.IsValid() {
				continue
			}
			if owner, ok := taken.overlapping(block); ok {
				problems = append(problems, fmt.Errorf("pod CIDR %s of node %s overlaps %s of node %s: its pods cannot be reached; delete and register one of the nodes again", block, o.name, owner.prefix, owner.node))
				continue
			}
			if err := p.reach(o, block, ups[f], mode); err != nil {
				problems = append(problems, fmt.Errorf("pods of %s on node %s cannot be reached: %w", block, o.name, err))
				continue
			}
			taken.add(block, o.name)
		}
		// A tunnel for the second family alone leaves the pods' MTU as it is. Their own host tells pods what is too big
		// for the tunnel.
		if f == primary && len(p.tunnel) > 0 {
			p.podMTU = p.tunnelMTU
		}
		p.podMTU = max(p.podMTU, minMTU[f])
	}
	if p.encryption.required {
		p.podMTU = min(p.podMTU, p.encryption.mtu)
	} else if p.encryption.active() {
		// VXLAN peers would cache a lower pod MTU as the path MTU to this node (see forgetPathMTUs), so the pods keep
		// their usual MTU. They learn WireGuard's from their host by ICMP.
		unencrypted, _ := makePlan(self, ups, withoutEncryption(others), mode, mtu)
		p.podMTU = unencrypted.podMTU
	}
	if mtu > 0 {
		p.podMTU = mtu
	}
	slices.SortFunc(p.routes, func(a, b route) int { return a.dst.Addr().Compare(b.dst.Addr()) })
	return p, problems
}

// reach adds the way to a block of another node; up is the uplink of the block's family, if there is one.
func (p *plan) reach(o node, block netip.Prefix, up uplink, mode VXLANMode) error {
	f := familyOf(block.Addr())
	ip, end := firstAddrOfFamily(f, o.ips), o.tunnelEnd(familyOf(p.blocks[0].Addr()))
	switch {
	case !end.IsValid():
		return errNoAddress
	case p.encryption.required || o.requiresEncryption:
		return p.reachEncrypted(o, block, end)
	case mode != VXLANAlways && up.onLink.Contains(ip):
		p.routes = append(p.routes, route{dst: block, via: ip, src: up.ip, link: up.name})
		p.direct = append(p.direct, ip)
	case mode == VXLANNever:
		if !ip.IsValid() || !up.ip.IsValid() {
			return errors.New("that node or this one has no address of that IP family, and network.vxlan is never: give both nodes such an address, or set network.vxlan to auto")
		}
	case familyOf(end) != familyOf(p.underlay.ip):
		return fmt.Errorf("its VXLAN endpoint is %s, but this node's is %s: give every host an address of the cluster's primary IP family", end, p.underlay.ip)
	case p.tunnelMTU < minMTU[f]:
		return fmt.Errorf("VXLAN over %s leaves an MTU of %d, and IPv6 needs %d: raise the MTU of that link", p.underlay.name, p.tunnelMTU, minMTU[f])
	default:
		peer := tunnelPeer{ip: block.Addr(), mac: tunnelMAC(end), remote: end}
		if f == ipv6 { // the kernel refuses a global next hop while a route over another link covers it
			peer.ip = netip.AddrFrom16([16]byte(append([]byte{0xfe, 0x80, 9: 0}, peer.mac...)))
		}
		p.tunnel = append(p.tunnel, peer)
		if ip.IsValid() {
			p.tunnelSources[ip] = tunnelAddress(block)
		}
		p.routes = append(p.routes, route{dst: block, via: peer.ip, src: tunnelAddress(firstPrefixOfFamily(f, p.blocks)), link: tunnelName})
	}
	return nil
}

// gateway is the node's address among its pods, as host-local chooses it.
func gateway(block netip.Prefix) netip.Addr { return block.Addr().Next() }

// tunnelAddress is what the host itself sends from over the tunnel: of its block, so that answers take the same way. The
// first address of an IPv6 network is no host's own, but every router's (RFC 4291, 2.6.1).
func tunnelAddress(block netip.Prefix) netip.Addr {
	if block.Addr().Is6() {
		return gateway(block)
	}
	return block.Addr()
}

// tunnelMAC is a node's hardware address on the tunnel. It follows from the node's address, so that no node has to
// publish it: locally administered, then the letter T and the IPv4 address, or 40 bits of a hash of the IPv6 address.
func tunnelMAC(ip netip.Addr) net.HardwareAddr {
	if ip.Is4() {
		return append(net.HardwareAddr{0x0e, 'T'}, ip.AsSlice()...)
	}
	sum := sha256.Sum256(ip.AsSlice())
	return append(net.HardwareAddr{0x6e}, sum[:5]...)
}
