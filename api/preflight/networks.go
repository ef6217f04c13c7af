package preflight

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// hostNetwork is an address of this host with its prefix length, or the destination of one of its routes.
type hostNetwork struct {
	prefix netip.Prefix
	link   string
	route  bool
}

// Networks compares the cluster's pod and Service CIDRs with this host's addresses and routes. A host address inside a
// CIDR is a failure, and any other overlap is a warning. fix tells the operator how to resolve an overlap.
func Networks(cidrs []netip.Prefix, fix string) health.Result {
	host, err := hostNetworks()
	if err != nil {
		return health.CheckNetworks.Warn("cannot list this host's networks: "+err.Error(), "compare the output of `ip address` and `ip route` with the cluster's CIDRs")
	}
	return checkOverlap(cidrs, host, fix)
}

func checkOverlap(cidrs []netip.Prefix, host []hostNetwork, fix string) health.Result {
	var names, overlaps []string
	for _, cidr := range cidrs {
		names = append(names, cidr.String())
		for _, n := range host {
			switch {
			case !cidr.Overlaps(n.prefix):
			case n.route:
				overlaps = append(overlaps, fmt.Sprintf("%s overlaps the route to %s", cidr, n.prefix))
			case cidr.Contains(n.prefix.Addr()):
				return health.CheckNetworks.Fail(fmt.Sprintf("%s overlaps %s, an address of this host on %s", cidr, n.prefix, n.link), fix)
			default:
				overlaps = append(overlaps, fmt.Sprintf("%s overlaps the network %s on %s", cidr, n.prefix.Masked(), n.link))
			}
		}
	}
	if len(overlaps) > 0 {
		return health.CheckNetworks.Warn(overlaps[0]+", so other machines in that range may become unreachable", fix)
	}
	return health.CheckNetworks.Pass("no network of this host overlaps " + strings.Join(names, " or "))
}

// hostNetworks lists the site's networks. It leaves out what the pod network and the Service proxy have configured, which
// lies inside the cluster's CIDRs by design.
func hostNetworks() ([]hostNetwork, error) {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return nil, err
	}
	names := map[int]string{}
	for _, link := range links {
		if !isClusterLink(link.Attrs().Name) {
			names[link.Attrs().Index] = link.Attrs().Name
		}
	}
	addresses, err := rtnetlink.List(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	routes, err := rtnetlink.List(func() ([]netlink.Route, error) { return netlink.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}
	var found []hostNetwork
	add := func(n *net.IPNet, link int, route bool) {
		if prefix, err := netip.ParsePrefix(n.String()); err == nil && names[link] != "" && prefix.Addr().IsGlobalUnicast() {
			found = append(found, hostNetwork{prefix, names[link], route})
		}
	}
	for _, address := range addresses {
		add(address.IPNet, address.LinkIndex, false)
	}
	for _, route := range routes {
		switch route.Protocol {
		case unix.RTPROT_BOOT, unix.RTPROT_STATIC, unix.RTPROT_DHCP, unix.RTPROT_RA:
			add(route.Dst, route.LinkIndex, true)
		}
	}
	return found, nil
}

// isClusterLink reports whether noded or a common CNI plugin creates interfaces with this name.
func isClusterLink(name string) bool {
	prefixes := []string{"tripod", "kube-", "cni", "veth", "nodelocaldns", "flannel", "cilium", "lxc", "cali", "tunl0", "antrea", "weave", "ovn"}
	return strings.Contains(name, ".cali") || slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}
