package addressmap

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// HostAddresses returns the addresses of this host's interfaces.
func HostAddresses() (addresses []netip.Addr, _ error) {
	prefixes, err := hostPrefixes()
	if err != nil {
		return nil, err
	}
	for _, prefix := range prefixes {
		addresses = append(addresses, prefix.Addr())
	}
	return addresses, nil
}

// HostSubnets returns the subnets of this host's interfaces that have more than one address.
func HostSubnets() (subnets []netip.Prefix, _ error) {
	prefixes, err := hostPrefixes()
	if err != nil {
		return nil, err
	}
	for _, prefix := range prefixes {
		if !prefix.IsSingleIP() && !slices.Contains(subnets, prefix.Masked()) {
			subnets = append(subnets, prefix.Masked())
		}
	}
	return subnets, nil
}

func hostPrefixes() (prefixes []netip.Prefix, _ error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list this host's addresses: %w", err)
	}
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			prefixes = append(prefixes, prefix)
		}
	}
	return prefixes, nil
}

// IsReserved reports whether p has the network or broadcast address of its IPv4 subnet. A /31 has neither (RFC 3021).
func IsReserved(p netip.Prefix) bool {
	return p.Addr().Is4() && p.Bits() < 31 && (p == p.Masked() || !p.Contains(p.Addr().Next()))
}

// CheckAssignable refuses the network and broadcast addresses of this host's subnets.
func CheckAssignable(address netip.Addr) error {
	subnets, err := HostSubnets()
	if err != nil {
		return err
	}
	for _, subnet := range subnets {
		if subnet.Contains(address) && IsReserved(netip.PrefixFrom(address, subnet.Bits())) {
			return fmt.Errorf("%s is the network or broadcast address of %s", address, subnet)
		}
	}
	return nil
}
