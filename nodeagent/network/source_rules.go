package network

import (
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// Byte offsets in the Ethernet header.
const (
	etherSource = 6
	etherType   = 12
)

// Byte offsets from the start of the ARP (RFC 826) or IPv6 header. Those of neighbour discovery (RFC 4861) hold for a
// packet without extension headers.
const (
	arpAddressLengths = 4
	arpSenderMAC      = 8
	arpSenderIP       = 14
	ipv6PayloadLength = 4
	ipv6NextHeader    = 6
	ipv6HopLimit      = 7
	icmpv6Type        = 40
	ndpTarget         = 48
	ndpOptionMAC      = 66
)

// The ICMPv6 types of neighbour discovery.
const (
	ndpRouterSolicitation     = 133
	ndpNeighbourSolicitation  = 135
	ndpNeighbourAdvertisement = 136
	ndpRedirect               = 137
)

// podAddresses are the addresses that the CNI plugins gave to a pod.
type podAddresses struct {
	mac net.HardwareAddr // six bytes
	ips []netip.Addr
}

// linkLocal returns the IPv6 address that the pod's kernel derives from the MAC address (RFC 4291, appendix A).
func (p podAddresses) linkLocal() netip.Addr {
	m := p.mac
	return netip.AddrFrom16([16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]})
}

func hasEtherType(typ uint16) netrules.Match {
	return netrules.EthernetBytes(etherType, byte(typ>>8), byte(typ))
}

// sourceRules returns the bridge table that binds each port, by name, to its pod's addresses. The rules run before the
// bridge learns a MAC address and before connection tracking, so they are independent of the proxy mode.
func sourceRules(ports map[string]podAddresses) netrules.Content {
	const beforeBridgeNetfilter = -300
	port, isIPv6 := netrules.Key{netrules.InputInterfaceField()}, hasEtherType(unix.ETH_P_IPV6)

	// Receivers accept neighbour discovery only with hop limit 255. This chain gets the packets with that limit which
	// are not valid messages of the pod. Extension headers could hide such a message.
	var otherNDP []netrules.TableRule
	for _, header := range []byte{unix.IPPROTO_HOPOPTS, unix.IPPROTO_ROUTING, unix.IPPROTO_FRAGMENT, unix.IPPROTO_DSTOPTS} {
		otherNDP = append(otherNDP, dropRule("extension header with hop limit 255", isIPv6, netrules.NetworkBytes(ipv6NextHeader, header)))
	}
	for typ := byte(ndpRouterSolicitation); typ <= ndpRedirect; typ++ {
		otherNDP = append(otherNDP, dropRule("neighbour discovery that is not allowed", isIPv6, netrules.NetworkBytes(ipv6NextHeader, unix.IPPROTO_ICMPV6), netrules.NetworkBytes(icmpv6Type, typ)))
	}

	dispatch := &netrules.Set{Key: []netrules.Datatype{netrules.TypeInterface}, Verdicts: true, Elements: map[string]string{}}
	chains := map[string]netrules.TableChain{
		"prerouting": filterChain(netrules.HookPrerouting, beforeBridgeNetfilter,
			// The port chains reject tags too, but not after nft has saved and loaded them, because it omits the EtherType.
			dropRule("VLAN tag", hasEtherType(unix.ETH_P_8021Q), port.In("ports")),
			dropRule("VLAN tag", hasEtherType(unix.ETH_P_8021AD), port.In("ports")),
			netrules.TableRule{Matches: []netrules.Match{port.Dispatch("port-chains")}}),
		"other-ndp": {Rules: otherNDP},
	}
	for name, pod := range ports {
		dispatch.Elements[netrules.InterfaceKey(name)] = name
		chains[name], chains[name+"-ipv6"] = pod.portChain(name+"-ipv6"), pod.ipv6Chain()
	}
	return netrules.Content{Sets: map[string]*netrules.Set{"port-chains": dispatch, "ports": portSet(ports)}, Chains: chains}
}

// bridgeBypassRules returns the IP table that drops packets which reach the host on a port instead of on the bridge. A
// bridge passes frames for the IEEE 802.1D group addresses up in that way, on some kernels without any bridge hook.
func bridgeBypassRules(ports map[string]podAddresses) netrules.Content {
	const beforeDefragmentation = -450
	drop := dropRule("frame for a bridge control address", netrules.Key{netrules.InputInterfaceField()}.In("ports"))
	return netrules.Content{Sets: map[string]*netrules.Set{"ports": portSet(ports)},
		Chains: map[string]netrules.TableChain{"prerouting": filterChain(netrules.HookPrerouting, beforeDefragmentation, drop)}}
}

func portSet(ports map[string]podAddresses) *netrules.Set {
	set := &netrules.Set{Key: []netrules.Datatype{netrules.TypeInterface}, Elements: map[string]string{}}
	for name := range ports {
		set.Elements[netrules.InterfaceKey(name)] = ""
	}
	return set
}

// portChain accepts untagged IPv4, ARP and IPv6 frames with the pod's own addresses, and drops all other frames.
func (p podAddresses) portChain(ipv6Chain string) (c netrules.TableChain) {
	ownMAC := netrules.EthernetBytes(etherSource, p.mac...)
	for _, ip := range append(slices.Clip(p.ips), p.linkLocal()) {
		ownIP := netrules.SourceField(familyOf(ip)).Is(ip.AsSlice()...)
		if ip.Is6() {
			c.Rules = append(c.Rules, jumpRule(ipv6Chain, ownMAC, hasEtherType(unix.ETH_P_IPV6), ownIP))
			continue
		}
		c.Rules = append(c.Rules, acceptRule(ownMAC, hasEtherType(unix.ETH_P_IP), ownIP),
			acceptRule(ownMAC, hasEtherType(unix.ETH_P_ARP), netrules.NetworkBytes(arpAddressLengths, 6, 4),
				netrules.NetworkBytes(arpSenderMAC, p.mac...), netrules.NetworkBytes(arpSenderIP, ip.AsSlice()...)))
	}
	c.Rules = append(c.Rules, dropRule("foreign source address or other protocol"))
	return c
}

// ipv6Chain checks the addresses inside the neighbour discovery messages of a pod, and accepts its other IPv6 packets.
func (p podAddresses) ipv6Chain() (c netrules.TableChain) {
	const withoutOption, withMACOption = 24, 32 // payload lengths
	isIPv6 := hasEtherType(unix.ETH_P_IPV6)
	allow := func(message ...netrules.Match) {
		ofLength := func(n byte) []netrules.Match {
			return append([]netrules.Match{isIPv6, netrules.NetworkBytes(ipv6NextHeader, unix.IPPROTO_ICMPV6), netrules.NetworkBytes(ipv6PayloadLength, 0, n)}, message...)
		}
		c.Rules = append(c.Rules, acceptRule(ofLength(withoutOption)...),
			acceptRule(append(ofLength(withMACOption), netrules.NetworkBytes(ndpOptionMAC, p.mac...))...))
	}
	allow(netrules.NetworkBytes(icmpv6Type, ndpNeighbourSolicitation))
	for _, ip := range append(slices.Clip(p.ips), p.linkLocal()) {
		if ip.Is6() {
			allow(netrules.NetworkBytes(icmpv6Type, ndpNeighbourAdvertisement), netrules.NetworkBytes(ndpTarget, ip.AsSlice()...))
		}
	}
	c.Rules = append(c.Rules, jumpRule("other-ndp", isIPv6, netrules.NetworkBytes(ipv6HopLimit, 255)), acceptRule())
	return c
}
