package network

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

// flowFilter is a netlink.CustomConntrackFilter.
type flowFilter func(*netlink.ConntrackFlow) bool

func (is flowFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool { return is(flow) }

// forgetBareFlows ends the UDP flows that left the cluster with a pod's address while the table was gone: no rule is asked
// again for as long as datagrams come. TCP gives up by itself. A failure is no reason to keep pods from the node.
func (f *firewall) forgetBareFlows(block netip.Prefix, direct []netip.Addr) {
	own, err := addresses(nil)
	if err != nil {
		return
	}
	bare := flowFilter(func(flow *netlink.ConntrackFlow) bool {
		from, _ := netip.AddrFromSlice(flow.Forward.SrcIP)
		to, _ := netip.AddrFromSlice(flow.Reverse.SrcIP) // behind a Service's address too
		from, to = from.Unmap(), to.Unmap()
		return flow.Forward.Protocol == unix.IPPROTO_UDP && block.Contains(from) && flow.Reverse.DstIP.Equal(flow.Forward.SrcIP) &&
			!f.cluster.Contains(to) && !ofTheLink[f.family].Contains(to) && !slices.Contains(direct, to) &&
			!slices.ContainsFunc(own, func(a netlink.Addr) bool { return a.IP.Equal(flow.Reverse.SrcIP) })
	})
	_, _ = rtnetlink.List(func() (uint, error) {
		return netlink.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.InetFamily(f.family), bare)
	})
}
