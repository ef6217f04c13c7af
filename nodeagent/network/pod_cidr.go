package network

import (
	"net/netip"
	"slices"
)

// sandboxesOutsidePodCIDRs returns the running sandboxes of the built-in network whose addresses are no longer routed to
// this node. A node's pod CIDR can change after a restore, or when its Node is recreated. An IP family without a pod
// CIDR is ignored, because the node may get the same one again.
func (n *Network) sandboxesOutsidePodCIDRs(podCIDRs []netip.Prefix) (found []sandbox) {
	outside := func(ip netip.Addr) bool {
		podCIDR := firstPrefixOfFamily(familyOf(ip), podCIDRs)
		return podCIDR.IsValid() && !podCIDR.Contains(ip)
	}
	for _, s := range n.readCachedSandboxes(podUIDArg) {
		if a := s.attachment(); a.hostVeth != nil && slices.ContainsFunc(a.ips, outside) && (s.NetworkName == cniName || n.hasIPLease(s)) {
			found = append(found, s)
		}
	}
	return found
}
