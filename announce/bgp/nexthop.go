package bgp

import (
	"net"
	"net/netip"
	"slices"
)

// interfaceAddrs lists the addresses of each of the host's interfaces, with the lengths of their networks.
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

// otherHop chooses the next hop for the family that a session from local does not run over. A directly attached router can
// use only an address on its own segment, so one of the session's interface replaces a preferred address that is elsewhere.
func otherHop(local, preferred netip.Addr, interfaces [][]netip.Prefix) netip.Addr {
	has := func(prefixes []netip.Prefix, a netip.Addr) bool {
		return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Addr() == a })
	}
	for _, prefixes := range interfaces {
		if !has(prefixes, local) || has(prefixes, preferred) {
			continue
		}
		for _, p := range prefixes { // addresses without a network are those of load balancers, which move
			if p.Addr().BitLen() == preferred.BitLen() && p.Addr().IsGlobalUnicast() && !p.IsSingleIP() {
				return p.Addr()
			}
		}
	}
	return preferred
}
