package sections

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const statusTimeout = 5 * time.Second

// warnOfUsedAddresses checks the pools that get new addresses. Only then does it read the status, which is slow.
func (p *planner) warnOfUsedAddresses(ctx context.Context, want map[string]AddressPool) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(want)), func(name string) bool {
		return len(without(want[name].ranges(), p.have.pools[name].Spec.ranges())) == 0
	})
	if len(names) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status, err := hostapi.Call(ctx, p.admin, peer.StatusRoute, hostapi.None{})
	if err != nil {
		p.Warnings = append(p.Warnings, fmt.Sprintf("addressPools: it is unknown whether a pool covers a host's address: %v", err))
	}
	owners := addressOwners(p.have.VirtualIP, status)
	addresses := slices.SortedFunc(maps.Keys(owners), netip.Addr.Compare)
	for _, name := range names {
		var covered []string
		for _, address := range addresses {
			if slices.ContainsFunc(want[name].Addresses, func(text string) bool { return valid(pool.ParseRange(text)).Contains(address) }) {
				covered = append(covered, fmt.Sprintf("%s (%s)", address, owners[address]))
			}
		}
		if len(covered) > 0 {
			p.Warnings = append(p.Warnings, fmt.Sprintf("addressPools.%s: the pool covers %s: list only addresses that nothing uses", name, peer.SummarizeHosts(covered)))
		}
	}
}

func addressOwners(virtualIP string, status peer.Status) map[netip.Addr]string {
	owners := map[netip.Addr]string{}
	add := func(text, owner string) {
		if withPort, err := netip.ParseAddrPort(text); err == nil {
			owners[withPort.Addr()] = owner
		} else if address, err := netip.ParseAddr(text); err == nil {
			owners[address] = owner
		}
	}
	for _, node := range status.Nodes {
		add(node.Address, "node "+node.Name)
	}
	for _, member := range status.Peers {
		add(member.Address, "peer "+member.Name)
	}
	add(virtualIP, "the virtual IP")
	return owners
}
