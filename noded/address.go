package noded

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// nodeIPs finds the addresses by which others reach this host: that of the cluster's first family, and that of its second
// where there is one and the host has such an address.
func nodeIPs(c config.Config, n networks.Networks, peers []string) ([]netip.Addr, error) {
	ip, err := nodeIP(c, n.First(), peers)
	if err != nil || !n.Has(n.First().Other()) {
		return []netip.Addr{ip}, err
	}
	second, _ := secondAddresses(c, ip) // a node does without, and looks again
	return append([]netip.Addr{ip}, second[:min(1, len(second))]...), nil
}

// nodeIP is the configured address of a family, or the first one of the interface that leads to one of the API peers. The
// first, since a peer's virtual address may be on the same interface for a time.
func nodeIP(c config.Config, f networks.Family, peers []string) (netip.Addr, error) {
	if set, err := c.NodeIPs(); err != nil || set[f].IsValid() {
		return set[f], err
	}
	last := errors.New("no API peer is known")
	for _, p := range peers {
		local, err := routeSource(f, p)
		if err != nil {
			last = err
			continue
		}
		here, err := beside(local, f)
		if len(here) > 0 {
			return ownAddress(here), nil
		}
		last = cmp.Or(err, fmt.Errorf("the interface of %s has no lasting address of %s", local, f))
	}
	return netip.Addr{}, fmt.Errorf("find this node's address: %w: set nodeIP in %s", last, config.Path)
}

// routeSource is the address of a family from which this host sends to a peer (host:port).
func routeSource(f networks.Family, peer string) (netip.Addr, error) {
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

// secondAddresses are those that this host may be known by in the family that ip is not of, the best one first.
func secondAddresses(c config.Config, ip netip.Addr) ([]netip.Addr, error) {
	f := networks.FamilyOf(ip).Other()
	if set, _ := c.NodeIPs(); set[f].IsValid() { // checked when the file was read
		return []netip.Addr{set[f]}, nil
	}
	here, err := beside(ip, f)
	var out []netip.Addr
	for _, p := range here {
		// One of IPv4 without a network is a load balancer's, one of IPv6 is of DHCP.
		if p.Addr().IsGlobalUnicast() && (f == networks.IPv6 || !p.IsSingleIP()) {
			out = append(out, p.Addr())
		}
	}
	return out, err
}

// beside lists the lasting addresses of a family on the interface that has ip, the best one first.
func beside(ip netip.Addr, f networks.Family) ([]netip.Prefix, error) {
	all, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}
	const loopback = 1 // its index, in every namespace
	i := slices.IndexFunc(all, func(a netlink.Addr) bool { return a.LinkIndex != loopback && a.IP.Equal(ip.AsSlice()) })
	if i < 0 {
		return nil, fmt.Errorf("no interface has the address %s", ip)
	}
	var here []netip.Prefix
	for _, a := range rtnetlink.Lasting(all) {
		p, err := netip.ParsePrefix(a.IPNet.String())
		if err == nil && a.LinkIndex == all[i].LinkIndex && networks.FamilyOf(p.Addr()) == f && (f == networks.IPv4 || p.Addr().IsGlobalUnicast()) {
			here = append(here, p)
		}
	}
	return here, nil
}

// ownAddress is the first address that comes with a network: a virtual address or a load balancer's has none, and may be
// anywhere among them after the interface was set up anew. On some sites the host's own has none either.
func ownAddress(all []netip.Prefix) netip.Addr {
	i := slices.IndexFunc(all, func(p netip.Prefix) bool { return !p.IsSingleIP() })
	return all[max(i, 0)].Addr()
}

// apiPort is the port at which the peers serve the API: the same on all of them; 0 without any.
func apiPort(peers []string) int {
	for _, p := range peers {
		if a, err := netip.ParseAddrPort(p); err == nil {
			return int(a.Port())
		}
	}
	return 0
}
