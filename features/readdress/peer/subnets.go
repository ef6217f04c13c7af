package peer

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// checkVIP refuses a virtual IP that is unusable in the networks that this host has now.
func checkVIP(ctx context.Context, vip, self transition, peers []peerView, own []netip.Addr) error {
	if vip.To == "" || !vip.changes() && !self.changes() {
		return nil
	}
	unusable := func(err error) error {
		return fmt.Errorf("%w: map the virtual IP to a free address of the peers' network, with %s=NEW", err, vip.From)
	}
	address, err := netip.ParseAddr(vip.To)
	if err != nil {
		return unusable(err)
	}
	if err := addressmap.CheckAssignable(address); err != nil {
		return unusable(err)
	}
	if _, err := announce.Interface(address); err != nil {
		if !has(own, self.To) {
			return nil // This host is not in its final network yet.
		}
		return unusable(err)
	}
	if !vip.changes() || slices.ContainsFunc(peers, func(p peerView) bool { return p.Settings != nil && p.Settings.VIP == vip.To }) {
		return nil // The cluster's own leader would answer the probe.
	}
	owner, err := announce.Probe(ctx, address)
	if err != nil {
		return fmt.Errorf("check whether the virtual IP %s is free: %w", address, err)
	}
	if owner != nil || has(own, vip.To) {
		return fmt.Errorf("the new virtual IP %s is in use: choose a free address with %s=NEW", address, vip.From)
	}
	return nil
}

// subnetWarnings warns of a virtual IP or pool that a move separates from the peers. subnets are those that this host has
// now. These are no errors, because the hosts may get further interfaces, or subnets of another size.
func subnetWarnings(m move, peers []peerView, pools []string, subnets []netip.Prefix) (warnings []string) {
	for _, subnet := range subnets {
		contains := func(text string) bool {
			r, err := pool.ParseRange(text)
			return err == nil && subnet.Contains(r.First)
		}
		var leaving, staying []string
		for _, p := range peers {
			if t := m.Peers[p.id]; contains(t.To) {
				staying = append(staying, p.Name)
			} else if contains(t.From) {
				leaving = append(leaving, p.Name)
			}
		}
		switch vip, err := netip.ParseAddr(m.VIP.To); {
		case err != nil || !contains(m.VIP.From):
		case subnet.Contains(vip) && len(leaving) > 0:
			warnings = append(warnings, fmt.Sprintf("Warning: the virtual IP %s stays in %s, which these peers leave: %s. To move it too, add %s=NEW.", vip, subnet, strings.Join(leaving, ", "), m.VIP.From))
		case !subnet.Contains(vip) && len(staying) > 0:
			warnings = append(warnings, fmt.Sprintf("Warning: the virtual IP leaves %s, in which these peers stay: %s. They need an interface in the network of %s.", subnet, strings.Join(staying, ", "), vip))
		case addressmap.IsReserved(netip.PrefixFrom(vip, subnet.Bits())):
			warnings = append(warnings, fmt.Sprintf("Warning: the virtual IP %s is the network or broadcast address if the new subnet is also a /%d.", vip, subnet.Bits()))
		}
		for _, r := range pools {
			if len(leaving) > 0 && len(staying) == 0 && contains(m.Mapping.Translate(r)) {
				warnings = append(warnings, fmt.Sprintf("Warning: the load balancer addresses %[1]s stay in %[2]s, which the peers leave. If the nodes leave it too, add %[1]s=NEW.", r, subnet))
			}
		}
	}
	return warnings
}

// hasLink reports whether this host has an interface with a link in the network of an address, which may be empty.
func hasLink(text string) bool {
	address, err := netip.ParseAddr(text)
	if err != nil {
		return false
	}
	link, err := announce.Interface(address)
	return err == nil && announce.Running(link)
}
