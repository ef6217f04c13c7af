package network

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

// bridgeLocal is what the host asks for pods' hardware addresses from. The kernel's own link-local address comes only
// some time after the first pod.
var bridgeLocal = netip.MustParsePrefix("fe80::1/64")

// applyBridge has the pods' bridge ready before the first pod, where they have IPv6. The CNI plugin would give it an
// address that is of no use for a second or two, while duplicates are looked for; and a host without an address of one
// family needs this one to send from.
func applyBridge(p plan) error {
	block := prefixIn(ipv6, p.blocks)
	if !block.IsValid() {
		return nil
	}
	// Without a hardware address of its own, a bridge takes one of the pods that come and go.
	l, err := makeBridge(cniBridge, tunnelMAC(gateway(block)), true)
	if err != nil {
		return err
	}
	// Neighbour discovery is multicast: it must not depend on a pod that asks who listens, and then ends.
	if b, ok := l.(*netlink.Bridge); ok && b.MulticastSnooping != nil && *b.MulticastSnooping {
		only := netlink.NewLinkAttrs()
		only.Name = b.Name // with the index too it is a renaming, which kernel 6.1 refuses while a link is up
		if err := netlink.BridgeSetMcastSnoop(&netlink.Bridge{LinkAttrs: only}, false); err != nil {
			return fmt.Errorf("switch multicast snooping of %s off: %w", cniBridge, err)
		}
	}
	want := []netlink.Addr{address(bridgeLocal)}
	for _, b := range p.blocks {
		want = append(want, address(netip.PrefixFrom(gateway(b), b.Bits())))
	}
	return onlyAddresses(l, want)
}

// removeIdleBridge removes the pods' bridge unless a pod is on it: its routes would be in another network's way.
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
