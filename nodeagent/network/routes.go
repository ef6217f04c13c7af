package network

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// RouteProtocol is the protocol number of noded's routes. OVN uses the same number, so iproute2 shows it as "proto 84" or
// "proto ovn", and the number alone does not make a route ours. It cannot change, because 0.2.0 must
// recognize the routes after a rollback.
const RouteProtocol = netlink.RouteProtocol(84)

func listRoutes(family int, filter *netlink.Route, mask uint64) ([]netlink.Route, error) {
	list, err := rtnetlink.List(func() ([]netlink.Route, error) { return netlink.RouteListFiltered(family, filter, mask) })
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	return list, nil
}

// listOwnedRoutes lists the IPv4 and IPv6 routes that have RouteProtocol.
func listOwnedRoutes() (toPods, toServices []netlink.Route, err error) {
	list, err := listRoutes(netlink.FAMILY_ALL, &netlink.Route{Protocol: RouteProtocol}, netlink.RT_FILTER_PROTOCOL)
	services := indexes{}.of(serviceBridge)
	for _, r := range list {
		if r.LinkIndex == services {
			toServices = append(toServices, r)
		} else {
			toPods = append(toPods, r)
		}
	}
	return toPods, toServices, err
}

// applyRoutes adds the planned routes and removes our stale routes to pods.
func applyRoutes(p plan, clusterCIDRs []netip.Prefix) error {
	have, _, err := listOwnedRoutes()
	if err != nil {
		return err
	}
	tunnel, encrypted := indexes{}.of(tunnelName), -1
	if l, err := netlink.LinkByName(wireGuardName); err == nil && l.Type() == "wireguard" && l.Attrs().Flags&net.FlagUp != 0 {
		encrypted = l.Attrs().Index
	} else { // The unencrypted routes to these pods are removed even though nothing replaces them.
		p.routes = slices.DeleteFunc(slices.Clone(p.routes), func(r route) bool { return r.link == wireGuardName })
	}
	have = slices.DeleteFunc(have, func(r netlink.Route) bool {
		return r.LinkIndex != tunnel && r.LinkIndex != encrypted && !isDirectPodRoute(r, p, clusterCIDRs)
	})
	return reconcileRoutes(have, p.routes)
}

// isDirectPodRoute reports whether a route with RouteProtocol is one that noded adds for a node on the same segment: it has
// a gateway and the default metric, and leads to pods. If the cluster CIDRs are unknown, it must have a source address.
func isDirectPodRoute(r netlink.Route, p plan, clusterCIDRs []netip.Prefix) bool {
	const defaultIPv6Metric = 1024
	dst, _ := prefixOf(r.Dst)
	defaultMetric := r.Priority == 0 || dst.Addr().Is6() && r.Priority == defaultIPv6Metric
	switch {
	case r.Gw == nil || !defaultMetric || dst.Bits() <= 0:
		return false
	case len(clusterCIDRs) == 0:
		return r.Src != nil
	}
	return slices.ContainsFunc(clusterCIDRs, func(pods netip.Prefix) bool { return pods.Bits() <= dst.Bits() && pods.Contains(dst.Addr()) }) ||
		slices.ContainsFunc(p.routes, func(planned route) bool { return planned.dst == dst })
}

// reconcileRoutes reconciles our existing routes with the desired ones. A foreign route to the same destination is kept,
// because the operator's configuration takes precedence.
func reconcileRoutes(have []netlink.Route, routes []route) error {
	links := indexes{}
	want := map[netip.Prefix]*netlink.Route{}
	for _, r := range routes {
		w := &netlink.Route{Dst: ipNet(r.dst), Gw: r.via.AsSlice(), Src: r.src.AsSlice(), LinkIndex: links.of(r.link), Protocol: RouteProtocol}
		switch {
		case !r.via.IsValid():
			w.Scope = netlink.SCOPE_LINK
		case r.link == tunnelName && r.via.Is4():
			w.Flags = int(netlink.FLAG_ONLINK)
		}
		want[r.dst] = w
	}
	var errs []error
	ours := map[netip.Prefix]bool{}
	for _, h := range have {
		dst, _ := prefixOf(h.Dst)
		switch w := want[dst]; {
		case w == nil:
			if err := netlink.RouteDel(&h); err != nil && !errors.Is(err, syscall.ESRCH) {
				errs = append(errs, fmt.Errorf("remove route to %s: %w", dst, err))
			}
		case w.LinkIndex == h.LinkIndex && w.Gw.Equal(h.Gw) && w.Src.Equal(h.Src):
			delete(want, dst)
		default:
			ours[dst] = true // The route is replaced atomically below.
		}
	}
	for _, r := range routes {
		w := want[r.dst]
		if w == nil {
			continue
		}
		write := netlink.RouteAdd
		if ours[r.dst] {
			write = netlink.RouteReplace
		}
		if err := write(w); err != nil && !errors.Is(err, syscall.EEXIST) {
			errs = append(errs, fmt.Errorf("route to %s over %s: %w", r.dst, r.link, err))
		}
	}
	return errors.Join(errs...)
}
