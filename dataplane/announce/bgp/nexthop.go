package bgp

import (
	"net"
	"net/netip"
	"slices"
)

// interfaceAddrs lists the addresses of each of the host's interfaces, with their prefix lengths.
func interfaceAddrs() (out [][]netip.Prefix) {
	interfaces, _ := net.Interfaces() // without them the configured next hop is used
	for _, i := range interfaces {
		addrs, _ := i.Addrs()
		var prefixes []netip.Prefix
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				prefixes = append(prefixes, p)
			}
		}
		out = append(out, prefixes)
	}
	return out
}

// otherFamilyNextHop chooses the next hop for the IP family that the session itself does not use. local is the
// session's source address. A directly attached router can use only an on-link next hop, so if preferred is on another
// interface, an address of the session's interface is used instead.
func otherFamilyNextHop(local, preferred netip.Addr, interfaces [][]netip.Prefix) netip.Addr {
	has := func(prefixes []netip.Prefix, a netip.Addr) bool {
		return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr() == a })
	}
	for _, prefixes := range interfaces {
		if !has(prefixes, local) || has(prefixes, preferred) {
			continue
		}
		for _, p := range prefixes { // /32 and /128 addresses are load balancer IPs, which move between nodes
			if p.Addr().BitLen() == preferred.BitLen() && p.Addr().IsGlobalUnicast() && !p.IsSingleIP() {
				return p.Addr()
			}
		}
	}
	return preferred
}
