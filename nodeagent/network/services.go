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
	// dnsBridge has the address of the cluster's DNS. Calico takes the first address that it finds for the node's,
	// whatever its scope, but skips interfaces whose names begin with cni.
	dnsBridge = "cni-tripod-dns"
)

// SetServiceRanges names the ranges of the cluster's ServiceCIDR objects, which are routed like Config.ServiceCIDRs.
// Until it is called, those of an earlier process stay. Any goroutine may call it, at any time.
func (n *Network) SetServiceRanges(ranges []netip.Prefix) {
	ranges = slices.Clone(ranges)
	if was := n.ranges.Swap(&ranges); was == nil || !slices.Equal(*was, ranges) {
		n.Kick()
	}
}

// routeServices makes ClusterIPs routable on the host, and the DNS address the host's own. The bridge has no port: a
// packet for an address that no Service has ends there with "host unreachable"
// instead of leaving by the default route. A bridge and not a dummy, because
// every kernel that runs pods has bridges.
func (n *Network) routeServices(ups uplinks) error {
	l, err := makeBridge(serviceBridge, nil, n.has(ipv6))
	if err != nil {
		return err
	}
	if err := n.holdDNSAddress(); err != nil {
		return err
	}
	// Earlier releases had the DNS address here. Before the routes: with a link's last address, the kernel removes its routes.
	if err := onlyAddresses(l, nil); err != nil {
		return err
	}
	_, have, err := ourRoutes()
	if err != nil {
		return err
	}
	ranges := slices.Clone(n.cfg.ServiceCIDRs)
	if told := n.ranges.Load(); told != nil {
		ranges = append(ranges, *told...)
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
			if src, err = addressAmong(pods); err != nil {
				return err
			}
		}
		for _, r := range ranges {
			if r.IsValid() && familyOf(r.Addr()) == f {
				want = append(want, route{dst: r.Masked(), src: src, link: serviceBridge})
			}
		}
	}
	return changeRoutes(have, want)
}

// holdDNSAddress makes the address of the cluster's DNS a local one, if noded serves it.
func (n *Network) holdDNSAddress() error {
	if !n.cfg.DNS.IsValid() {
		return removeLink(dnsBridge)
	}
	l, err := makeBridge(dnsBridge, nil, n.cfg.DNS.Is6())
	if err != nil {
		return err
	}
	return onlyAddresses(l, []netlink.Addr{neverSource(n.cfg.DNS)})
}

// neverSource is an address that the kernel does not choose to send from: IPv6 takes the scope from the address itself,
// but shuns one that is no longer preferred (RFC 6724, rule 3).
func neverSource(ip netip.Addr) netlink.Addr {
	a := address(alone(ip))
	if ip.Is4() {
		a.Scope = unix.RT_SCOPE_HOST
	} else {
		a.ValidLft, a.PreferedLft = math.MaxUint32, 0
	}
	return a
}

// addressAmong finds an address that the host has among pods, whoever made their network; invalid: none yet.
func addressAmong(pods netip.Prefix) (netip.Addr, error) {
	addrs, err := addresses(nil)
	for _, a := range addrs {
		if p, ok := prefixOf(a.IPNet); ok && pods.Contains(p.Addr()) && usable(a) {
			return p.Addr(), nil
		}
	}
	return netip.Addr{}, err
}
