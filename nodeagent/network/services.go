package network

import (
	"math"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	serviceBridge = "tripod0"
	// dnsBridge has the cluster DNS address. Calico autodetects the first address that it finds as the node IP,
	// whatever its scope, but skips interfaces whose names begin with cni.
	dnsBridge = "cni-tripod-dns"
)

// SetServiceRanges sets the CIDRs of the cluster's ServiceCIDR objects, which are routed like Config.ServiceCIDRs.
// Until the first call, the previous process's routes are kept. It is safe for concurrent use.
func (n *Network) SetServiceRanges(ranges []netip.Prefix) {
	ranges = slices.Clone(ranges)
	if was := n.ranges.Swap(&ranges); was == nil || !slices.Equal(*was, ranges) {
		n.Kick()
	}
}

// routeServices makes ClusterIPs routable on the host and assigns the DNS address. The routes lead to a bridge without
// ports, so a packet for an unused ClusterIP fails with "host unreachable" instead of following the default route. The
// device is a bridge rather than a dummy because every kernel that runs pods supports bridges.
func (n *Network) routeServices(ups uplinks) error {
	l, err := makeBridge(serviceBridge, nil, n.has(ipv6))
	if err != nil {
		return err
	}
	if err := n.assignDNSAddress(); err != nil {
		return err
	}
	// Earlier releases had the DNS address on this link. Remove it before adding routes, because the kernel deletes a
	// link's routes with its last address.
	if err := onlyAddresses(l, nil); err != nil {
		return err
	}
	_, have, err := listOwnedRoutes()
	if err != nil {
		return err
	}
	ranges := slices.Clone(n.cfg.ServiceCIDRs)
	if fromAPI := n.ranges.Load(); fromAPI != nil {
		ranges = append(ranges, *fromAPI...)
	} else {
		for _, h := range have {
			dst, _ := prefixOf(h.Dst)
			ranges = append(ranges, dst)
		}
	}
	var want []route
	for _, pods := range n.cfg.ClusterCIDRs {
		f := familyOf(pods.Addr())
		src := ups[f].ip
		if !src.IsValid() {
			if src, err = hostAddressIn(pods); err != nil {
				return err
			}
		}
		for _, r := range ranges {
			if r.IsValid() && familyOf(r.Addr()) == f {
				want = append(want, route{dst: r.Masked(), src: src, link: serviceBridge})
			}
		}
	}
	return reconcileRoutes(have, want)
}

// assignDNSAddress assigns the cluster DNS address to this host if noded serves DNS, and removes it otherwise.
func (n *Network) assignDNSAddress() error {
	if !n.cfg.DNS.IsValid() {
		return removeLink(dnsBridge)
	}
	l, err := makeBridge(dnsBridge, nil, n.cfg.DNS.Is6())
	if err != nil {
		return err
	}
	return onlyAddresses(l, []netlink.Addr{addrExcludedFromSourceSelection(n.cfg.DNS)})
}

// addrExcludedFromSourceSelection returns an address that the kernel does not select as a source. IPv4 uses host scope. IPv6 derives the
// scope from the address, so it is marked deprecated instead (RFC 6724, rule 3).
func addrExcludedFromSourceSelection(ip netip.Addr) netlink.Addr {
	a := address(hostPrefix(ip))
	if ip.Is4() {
		a.Scope = unix.RT_SCOPE_HOST
	} else {
		a.ValidLft, a.PreferedLft = math.MaxUint32, 0
	}
	return a
}

// hostAddressIn returns an address of this host within the cluster CIDR, whichever CNI added it. The result is invalid
// if there is none yet.
func hostAddressIn(pods netip.Prefix) (netip.Addr, error) {
	addrs, err := addresses(nil)
	for _, a := range addrs {
		if p, ok := prefixOf(a.IPNet); ok && pods.Contains(p.Addr()) && usable(a) {
			return p.Addr(), nil
		}
	}
	return netip.Addr{}, err
}
