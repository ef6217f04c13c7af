package network

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// flowFilter is a netlink.CustomConntrackFilter.
type flowFilter func(*netlink.ConntrackFlow) bool

func (match flowFilter) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool { return match(flow) }

// flushUnmasqueradedFlows deletes the conntrack entries of UDP flows that left the cluster with a pod IP while the NAT
// table was missing. An active flow never passes the NAT rules again, whereas TCP connections time out. Errors are
// ignored, because they must not make the node NotReady.
func (f *firewall) flushUnmasqueradedFlows(block netip.Prefix, direct []netip.Addr) {
	own, err := addresses(nil)
	if err != nil {
		return
	}
	unmasqueraded := flowFilter(func(flow *netlink.ConntrackFlow) bool {
		from, _ := netip.AddrFromSlice(flow.Forward.SrcIP)
		to, _ := netip.AddrFromSlice(flow.Reverse.SrcIP) // the destination after Service translation
		from, to = from.Unmap(), to.Unmap()
		return flow.Forward.Protocol == unix.IPPROTO_UDP && block.Contains(from) && flow.Reverse.DstIP.Equal(flow.Forward.SrcIP) &&
			!f.cluster.Contains(to) && !ofTheLink[f.family].Contains(to) && !slices.Contains(direct, to) &&
			!slices.ContainsFunc(own, func(a netlink.Addr) bool { return a.IP.Equal(flow.Reverse.SrcIP) })
	})
	_, _ = rtnetlink.List(func() (uint, error) {
		return netlink.ConntrackDeleteFilters(netlink.ConntrackTable, netlink.InetFamily(f.family), unmasqueraded)
	})
}
