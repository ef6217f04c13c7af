package network

import (
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// family is IPv4 or IPv6. The kernel has the same numbers for them in rules, addresses and routes.
type family = netrules.Family

const (
	ipv4 = netrules.IPv4
	ipv6 = netrules.IPv6
)

var families = []family{ipv4, ipv6}

func familyOf(a netip.Addr) family {
	if a.Is4() {
		return ipv4
	}
	return ipv6
}

// firstAddrOfFamily returns the first address of an IP family, or an invalid address.
func firstAddrOfFamily(f family, list []netip.Addr) netip.Addr {
	for _, a := range list {
		if a.IsValid() && familyOf(a) == f {
			return a
		}
	}
	return netip.Addr{}
}

// firstPrefixOfFamily returns the first prefix of an IP family, or an invalid prefix.
func firstPrefixOfFamily(f family, list []netip.Prefix) netip.Prefix {
	for _, p := range list {
		if p.IsValid() && familyOf(p.Addr()) == f {
			return p.Masked()
		}
	}
	return netip.Prefix{}
}

// onePerFamily reports whether all prefixes are valid and of distinct IP families.
func onePerFamily(list []netip.Prefix) bool {
	if slices.ContainsFunc(list, func(p netip.Prefix) bool { return !p.IsValid() || p.Addr().Is4In6() }) {
		return false
	}
	return len(list) < 2 || len(list) == 2 && list[0].Addr().Is4() != list[1].Addr().Is4()
}

// hostPrefix returns the /32 or /128 prefix of an address.
func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
