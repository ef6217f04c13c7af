package loadbalancer

import "github.com/tripod-cluster/tripod/api/pool"

// previousAddress returns the address that a restored Service had, if an explicit request for it would succeed.
func (p *planner) previousAddress(s *service, family int) (pool.Allocation, bool) {
	if len(s.requestedAddrsInFamily(family)) > 0 {
		return pool.Allocation{}, false
	}
	for _, previous := range s.previousAddrs {
		from := p.poolForAllocation(previous, s)
		if previous.Addr.BitLen() != family || from == nil || s.requestedPool != "" && s.requestedPool != from.name {
			continue
		}
		if p.conflictingHolder(previous.Addr, s, p.servicesByAddr, p.releasingServicesByAddr) == "" {
			return from.allocationForAddr(previous.Addr), true
		}
	}
	return pool.Allocation{}, false
}
