package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// loopback is the interface index of lo in every network namespace.
const loopback = 1

// nodeIPs returns the node's address in the cluster's primary IP family, followed by its address in the secondary
// family if the cluster is dual-stack and the host has one.
func nodeIPs(c config.Config, n networks.Networks, peers []string) ([]netip.Addr, error) {
	ip, _, err := NodeIP(c, n.First(), peers)
	if err != nil || !n.Has(n.First().Other()) {
		return []netip.Addr{ip}, err
	}
	second, _ := secondaryIPs(c, ip) // optional; watchSecondaryIP checks again later
	return append([]netip.Addr{ip}, second[:min(1, len(second))]...), nil
}

// NodeIP returns the configured address of an IP family, or else the address from which this host reaches an API peer.
// reason explains the choice to the operator.
func NodeIP(c config.Config, f networks.Family, peers []string) (ip netip.Addr, reason string, err error) {
	if set, err := c.NodeIPs(); err != nil || set[f].IsValid() {
		return set[f], "which is nodeIP in noded.yaml", err
	}
	registered := bootstrap.Paths{Root: c.StateDir}.CertifiedAddresses()
	last := errors.New("no API peer is known")
	for _, p := range peers {
		source, err := sourceAddressForPeer(f, p)
		if err != nil {
			last = err
			continue
		}
		sourceReason := "the source address of the route to " + p
		addrs, err := interfaceAddresses(source, f)
		if len(addrs) == 0 {
			if !ip.IsValid() && isRoutedLoopbackAddress(source) {
				ip, reason = source, sourceReason
			}
			last = cmp.Or(err, fmt.Errorf("the interface of %s has no stable %s address", source, f))
			continue
		}
		chosen, first := addressForSource(source, addrs), firstNonVirtualAddress(addrs)
		switch {
		case chosen != first && slices.Contains(registered, first): // Earlier releases always took the first address.
			return first, fmt.Sprintf("with which it has registered, although it reaches %s from %s", p, source), nil
		case chosen != source:
			return chosen, "a permanent address of the interface that leads to " + p, nil
		}
		return chosen, sourceReason, nil
	}
	if ip.IsValid() {
		return ip, reason, nil
	}
	return ip, "", fmt.Errorf("find this node's address: %w: set nodeIP in %s", last, config.Path)
}

// addressForSource chooses the node IP among the stable addresses of the interface that has a route's source address. A
// source that is a /32 may be a virtual IP, and an IPv6 source may be temporary, so the best address of the same subnet
// replaces those.
func addressForSource(source netip.Addr, all []netip.Prefix) netip.Addr {
	sameSubnet := slices.DeleteFunc(slices.Clone(all), func(p netip.Prefix) bool { return p.IsSingleIP() || !p.Contains(source) })
	switch {
	case len(sameSubnet) == 0:
		return firstNonVirtualAddress(all)
	case source.Is4() && slices.ContainsFunc(sameSubnet, func(p netip.Prefix) bool { return p.Addr() == source }):
		return source
	}
	return sameSubnet[0].Addr()
}

// isRoutedLoopbackAddress reports whether ip is a global address on lo, where hosts in a routed network have theirs.
func isRoutedLoopbackAddress(ip netip.Addr) bool {
	all, _ := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) }) // interfaceAddresses reports the error.
	return ip.IsGlobalUnicast() && slices.ContainsFunc(rtnetlink.StableAddresses(all), func(a netlink.Addr) bool {
		return a.LinkIndex == loopback && a.IP.Equal(ip.AsSlice())
	})
}

// sourceAddressForPeer returns the source address that this host uses to reach peer (host:port) in an IP family.
func sourceAddressForPeer(f networks.Family, peer string) (netip.Addr, error) {
	network := "udp4"
	if f == networks.IPv6 {
		network = "udp6"
	}
	conn, err := net.Dial(network, peer) // sends nothing: it only asks for a route
	if err != nil {
		return netip.Addr{}, err
	}
	local, err := netip.ParseAddrPort(conn.LocalAddr().String())
	return local.Addr().Unmap().WithZone(""), errors.Join(err, conn.Close())
}

// secondaryIPs returns the candidates for the node IP in the IP family that ip does not belong to, best first.
func secondaryIPs(c config.Config, ip netip.Addr) ([]netip.Addr, error) {
	f := networks.FamilyOf(ip).Other()
	if set, _ := c.NodeIPs(); set[f].IsValid() { // checked when the file was read
		return []netip.Addr{set[f]}, nil
	}
	addrs, err := interfaceAddresses(ip, f)
	var out []netip.Addr
	for _, p := range addrs {
		// An IPv4 /32 is a LoadBalancer IP, but an IPv6 /128 is a normal DHCPv6 address.
		if p.Addr().IsGlobalUnicast() && (f == networks.IPv6 || !p.IsSingleIP()) {
			out = append(out, p.Addr())
		}
	}
	return out, err
}

// interfaceAddresses lists the stable addresses of an IP family on the interface that has ip, best first.
func interfaceAddresses(ip netip.Addr, f networks.Family) ([]netip.Prefix, error) {
	all, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	i := slices.IndexFunc(all, func(a netlink.Addr) bool { return a.LinkIndex != loopback && a.IP.Equal(ip.AsSlice()) })
	if i < 0 {
		return nil, fmt.Errorf("no interface has the address %s", ip)
	}
	var addrs []netip.Prefix
	for _, a := range rtnetlink.StableAddresses(all) {
		p, err := netip.ParsePrefix(a.IPNet.String())
		if err == nil && a.LinkIndex == all[i].LinkIndex && networks.FamilyOf(p.Addr()) == f && (f == networks.IPv4 || p.Addr().IsGlobalUnicast()) {
			addrs = append(addrs, p)
		}
	}
	return addrs, nil
}

// firstNonVirtualAddress returns the first address that is not a /32 or /128. Those are usually virtual or LoadBalancer IPs, and
// can be at any position after the interface is reconfigured. On some sites the host's own address is a /32 too, so the
// first address is the fallback.
func firstNonVirtualAddress(all []netip.Prefix) netip.Addr {
	i := slices.IndexFunc(all, func(p netip.Prefix) bool { return !p.IsSingleIP() })
	return all[max(i, 0)].Addr()
}

// IsLocalAddress reports whether this host has the address.
func IsLocalAddress(a netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // on error, the address counts as remote
	return slices.ContainsFunc(all, func(has net.Addr) bool {
		n, ok := has.(*net.IPNet)
		return ok && n.IP.Equal(a.AsSlice())
	})
}
