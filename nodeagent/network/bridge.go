package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// bridgeLinkLocal is the source of the host's neighbour solicitations to pods. The kernel's own link-local address
// appears only some time after the first pod starts.
var bridgeLinkLocal = netip.MustParsePrefix("fe80::1/64")

// applyBridge sets up the pod bridge before the first IPv6 pod. An address added by the CNI plugin would be unusable
// for a second or two during duplicate address detection. A host that lacks an IP family also needs the bridge's
// address as its source address.
func applyBridge(p plan) error {
	block := firstPrefixOfFamily(ipv6, p.blocks)
	if !block.IsValid() {
		return nil
	}
	// Without a fixed MAC address, a bridge uses that of a port, which changes as pods come and go.
	l, err := makeBridge(cniBridge, tunnelMAC(gateway(block)), true)
	if err != nil {
		return err
	}
	// Disable snooping, so that neighbour discovery does not depend on a pod that acts as MLD querier and then exits.
	if b, ok := l.(*netlink.Bridge); ok && b.MulticastSnooping != nil && *b.MulticastSnooping {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = b.Name // Passing the index as well means a rename, which kernel 6.1 rejects while the link is up.
		if err := netlink.BridgeSetMcastSnoop(&netlink.Bridge{LinkAttrs: attrs}, false); err != nil {
			return fmt.Errorf("switch multicast snooping of %s off: %w", cniBridge, err)
		}
	}
	want := []netlink.Addr{address(bridgeLinkLocal)}
	for _, b := range p.blocks {
		want = append(want, address(netip.PrefixFrom(gateway(b), b.Bits())))
	}
	return onlyAddresses(l, want)
}

// removeIdleBridge removes the pod bridge if no pod is attached, because its routes would conflict with another CNI.
func removeIdleBridge() error {
	links, err := rtnetlink.List(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("list interfaces: %w", err)
	}
	bridge := indexes{}.of(cniBridge)
	if slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().MasterIndex == bridge }) {
		return nil
	}
	return removeLink(cniBridge)
}
