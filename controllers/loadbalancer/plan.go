package loadbalancer

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/pool"
)

// addressPool holds the parts of an AddressPool that affect allocation.
type addressPool struct {
	name                string
	ranges              []pool.Range
	assignOnlyOnRequest bool     // only for Services that request the pool or one of its addresses
	namespaces          []string // empty means all namespaces
	class               string   // loadBalancerClass; empty matches Services without a class
	announceMode        pool.Way
	bgpPeerNames        []string // the BGPPeers to advertise to; empty means all
	rangeProblems       []string // why some addresses of the spec are not in ranges
	bgpProblems         []string // why the pool is not advertised over BGP
}

// prefixWithPoolName prefixes each problem with the pool's name, for reporting on a Service.
func (p *addressPool) prefixWithPoolName(problems []string) (out []string) {
	for _, what := range problems {
		out = append(out, "AddressPool "+p.name+": "+what)
	}
	return out
}

func (p *addressPool) allocationForAddr(a netip.Addr) pool.Allocation {
	return pool.Allocation{Addr: a, Pool: p.name, Way: p.announceMode}
}

func (p *addressPool) contains(a netip.Addr) bool {
	return slices.ContainsFunc(p.ranges, func(r pool.Range) bool { return r.Contains(a) })
}

func (p *addressPool) acceptsService(s *service) bool {
	return p.class == s.class && (len(p.namespaces) == 0 || slices.Contains(p.namespaces, s.namespace))
}

// port is a Service port. Services that share an address must not have a port in common.
type port struct {
	protocol string
	number   int32
}

// service is the planner's view of a LoadBalancer Service that this controller manages.
type service struct {
	uid, namespace, name string
	created              time.Time
	class                string
	ipFamilies           []int // IP families, as address lengths in bits: 32 or 128
	preferDualStack      bool  // an address of one family is enough
	requestedAddrs       []netip.Addr
	invalidRequestReason string            // why the requested addresses are invalid
	requestedPool        string            // the requested pool
	assignedAddrs        []pool.Allocation // addresses that were assigned earlier
	unconfirmedAddrs     []pool.Allocation // addresses of a write whose outcome is unknown
	shareKey             string            // sharing key; empty disables sharing
	ports                []port
	// endpointsKey is equal for Services whose traffic the same nodes can accept. It is empty if all nodes can.
	endpointsKey string
	// grantedSharingDigest holds the sharing terms under which the Service got its addresses, or "" if none are recorded.
	grantedSharingDigest string
	// lostSharedAddrs lists shared addresses that the Service lost after an edit. It gets them back when it can share them
	// again.
	lostSharedAddrs []netip.Addr
	// previousAddrs lists the addresses in the annotation of a Service that has none in its status, as after the Service
	// was restored from a backup. It gets them back if they are free.
	previousAddrs []pool.Allocation
}

func (s *service) key() string { return s.namespace + "/" + s.name }

// allocation is the result of a plan for one Service.
type allocation struct {
	addresses         []pool.Allocation
	missingAddrReason string // why an address is missing
	// addrsOutsidePools lists addresses that the Service keeps although no pool would assign them now.
	addrsOutsidePools []netip.Addr
	// unadvertisedAddrs lists the addrsOutsidePools that are no longer advertised, because their pool is gone or does not use
	// BGP.
	unadvertisedAddrs []netip.Addr
	// bgpProblems describes the BGPPeers that are missing for the pools of the Service's addresses.
	bgpProblems string
	// lostAddrMessages describes the addresses that the Service has to give up without having requested others, and who holds them.
	lostAddrMessages []string
	// lostSharedAddrs lists the shared addresses that the Service gets back when it can share them again.
	lostSharedAddrs []netip.Addr
	// announceProblem explains why no node announces one of the addresses. It is set after planning.
	announceProblem string
}

// planAllocations allocates addresses to Services. It is pure and independent of the order of its arguments. taken maps addresses
// that are in use elsewhere to their holder.
//
// A Service keeps its address until it requests another. If two Services can no longer share one, the edited Service
// loses it, or the newer one if both were edited. After a pool change, the operator decides when a Service moves.
//
// An address that a plan releases is not reassigned by the same plan, so the allocations can be written in any order.
func planAllocations(services []*service, pools []*addressPool, taken map[netip.Addr]string) map[string]allocation {
	services, pools = slices.Clone(services), slices.Clone(pools)
	slices.SortFunc(services, func(a, b *service) int {
		return cmp.Or(a.created.Compare(b.created), strings.Compare(a.uid, b.uid))
	})
	slices.SortFunc(pools, func(a, b *addressPool) int { // namespace-restricted pools first, or they would never be used
		return cmp.Or(cmp.Compare(boolInt(len(a.namespaces) == 0), boolInt(len(b.namespaces) == 0)), strings.Compare(a.name, b.name))
	})
	p := &planner{pools: pools, reservedAddrOwners: taken, servicesByAddr: map[netip.Addr][]*service{}, releasingServicesByAddr: map[netip.Addr][]*service{}}
	out := map[string]allocation{}
	for _, s := range services {
		for _, g := range s.unconfirmedAddrs {
			p.releasingServicesByAddr[g.Addr] = append(p.releasingServicesByAddr[g.Addr], s)
		}
	}
	for _, s := range slices.SortedStableFunc(slices.Values(services), func(a, b *service) int { return a.sharedAddrRetentionRank() - b.sharedAddrRetentionRank() }) {
		out[s.uid] = p.keepAssignedAddrs(s)
	}
	for _, s := range services {
		out[s.uid] = p.restoreSharedAddress(s, out[s.uid])
	}
	// Serve explicit requests first and restored Services next, so that automatic assignment does not take their addresses.
	slices.SortStableFunc(services, func(a, b *service) int {
		return cmp.Or(boolInt(len(a.requestedAddrs) == 0)-boolInt(len(b.requestedAddrs) == 0),
			boolInt(len(a.previousAddrs) == 0)-boolInt(len(b.previousAddrs) == 0))
	})
	for _, s := range services {
		a := p.assignMissingAddrs(s, out[s.uid])
		a.bgpProblems = p.bgpProblems(a.addresses)
		out[s.uid] = a
	}
	return out
}

func boolInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

type planner struct {
	pools              []*addressPool
	reservedAddrOwners map[netip.Addr]string
	servicesByAddr     map[netip.Addr][]*service
	// releasingServicesByAddr lists, by address, the Services that are releasing it or have an unconfirmed write of it.
	releasingServicesByAddr map[netip.Addr][]*service
}

// keepAssignedAddrs returns an allocation with the addresses that s has and may keep.
func (p *planner) keepAssignedAddrs(s *service) (a allocation) {
	for _, g := range s.assignedAddrs {
		from := p.poolForAllocation(g, s)
		if from != nil {
			g = from.allocationForAddr(g.Addr)
		}
		wants := s.requestedAddrsInFamily(g.Addr.BitLen())
		another := len(wants) > 0 && !slices.Contains(wants, g.Addr) || s.requestedPool != "" && g.Pool != s.requestedPool
		if another || !slices.Contains(s.ipFamilies, g.Addr.BitLen()) || a.hasFamily(g.Addr.BitLen()) {
			p.releasingServicesByAddr[g.Addr] = append(p.releasingServicesByAddr[g.Addr], s)
			continue
		}
		if holder := p.conflictingHolder(g.Addr, s, p.servicesByAddr); holder != "" {
			p.releasingServicesByAddr[g.Addr] = append(p.releasingServicesByAddr[g.Addr], s)
			a.lostAddrMessages = append(a.lostAddrMessages, fmt.Sprintf("the Service gives up %s, which is the address of %s", g.Addr, holder))
			if s.shareKey != "" && len(wants) == 0 && len(p.servicesByAddr[g.Addr]) > 0 {
				a.lostSharedAddrs = append(a.lostSharedAddrs, g.Addr)
			}
			continue
		}
		if from == nil {
			a.addrsOutsidePools = append(a.addrsOutsidePools, g.Addr)
			if g.Way.Routed() && !slices.ContainsFunc(p.pools, func(q *addressPool) bool { return q.name == g.Pool && q.announceMode.Routed() }) {
				a.unadvertisedAddrs = append(a.unadvertisedAddrs, g.Addr)
			}
		}
		a.addresses = append(a.addresses, g)
		p.servicesByAddr[g.Addr] = append(p.servicesByAddr[g.Addr], s)
	}
	return a
}

// bgpProblems describes the BGPPeers that are missing for the pools of the given addresses.
func (p *planner) bgpProblems(given []pool.Allocation) string {
	var out []string
	for _, q := range p.pools {
		if slices.ContainsFunc(given, func(g pool.Allocation) bool { return g.Pool == q.name }) {
			out = append(out, q.prefixWithPoolName(q.bgpProblems)...)
		}
	}
	return strings.Join(out, "; ")
}

func (a allocation) hasFamily(family int) bool {
	return slices.ContainsFunc(a.addresses, func(g pool.Allocation) bool { return g.Addr.BitLen() == family })
}

// poolForAllocation returns a pool that can assign the address to s. It prefers the requested pool, or else the pool that the
// address came from.
func (p *planner) poolForAllocation(g pool.Allocation, s *service) (found *addressPool) {
	for _, q := range p.pools {
		if q.acceptsService(s) && q.contains(g.Addr) && (found == nil || q.name == cmp.Or(s.requestedPool, g.Pool)) {
			found = q
		}
	}
	return found
}

// requestedAddrsInFamily returns the requested addresses of one IP family.
func (s *service) requestedAddrsInFamily(family int) (out []netip.Addr) {
	for _, a := range s.requestedAddrs {
		if a.BitLen() == family {
			out = append(out, a)
		}
	}
	return out
}

// assignMissingAddrs assigns s an address for each IP family that has none.
func (p *planner) assignMissingAddrs(s *service, a allocation) allocation {
	if s.invalidRequestReason != "" {
		a.missingAddrReason = s.invalidRequestReason
		return a
	}
	var missing []string
	partialOK := s.preferDualStack
	for _, family := range s.ipFamilies {
		if a.hasFamily(family) {
			continue
		}
		g, why := p.findAddress(s, family)
		if previous, ok := p.previousAddress(s, family); ok {
			g, why = previous, ""
		}
		if why != "" {
			missing = append(missing, why)
			partialOK = partialOK && len(s.requestedAddrsInFamily(family)) == 0
			continue
		}
		a.addresses = append(a.addresses, g)
		p.servicesByAddr[g.Addr] = append(p.servicesByAddr[g.Addr], s)
	}
	if len(missing) > 0 && (!partialOK || len(a.addresses) == 0) {
		for _, q := range p.pools {
			if q.acceptsService(s) && (s.requestedPool == "" || s.requestedPool == q.name) {
				missing = append(missing, q.prefixWithPoolName(q.rangeProblems)...)
			}
		}
		a.missingAddrReason = strings.Join(missing, "; ")
	}
	slices.SortStableFunc(a.addresses, func(x, y pool.Allocation) int {
		return cmp.Compare(slices.Index(s.ipFamilies, x.Addr.BitLen()), slices.Index(s.ipFamilies, y.Addr.BitLen()))
	})
	return a
}

// conflictingHolder describes a holder of the address with which s cannot share it, or returns "". It checks p.taken
// and the given maps.
func (p *planner) conflictingHolder(a netip.Addr, s *service, by ...map[netip.Addr][]*service) string {
	if holder, ok := p.reservedAddrOwners[a]; ok {
		return holder
	}
	for _, users := range by {
		for _, o := range users[a] {
			if why := sharingConflict(s, o); o != s && why != "" {
				return "Service " + o.key() + " (" + why + ")"
			}
		}
	}
	return ""
}

// sharingConflict returns why two Services cannot share an address, or "".
func sharingConflict(a, b *service) string {
	switch {
	case a.shareKey == "" || a.shareKey != b.shareKey:
		return "they have no common sharing key: annotation " + pool.ShareKey
	case a.endpointsKey != b.endpointsKey:
		return "with externalTrafficPolicy Local, only Services that select the same pods can share an address"
	}
	for _, q := range a.ports {
		if slices.Contains(b.ports, q) {
			return fmt.Sprintf("both have port %d/%s", q.number, q.protocol)
		}
	}
	return ""
}

func familyName(bits int) string {
	if bits == 128 {
		return "IPv6"
	}
	return "IPv4"
}

// findAddress returns an address of one IP family for s, or the reason why there is none.
func (p *planner) findAddress(s *service, family int) (g pool.Allocation, why string) {
	var candidates []*addressPool
	for _, q := range p.pools {
		if q.acceptsService(s) && (s.requestedPool == "" || s.requestedPool == q.name) {
			candidates = append(candidates, q)
		}
	}
	if wants := s.requestedAddrsInFamily(family); len(wants) > 0 {
		return p.findRequestedAddr(s, candidates, wants)
	}
	if s.requestedPool != "" && len(candidates) == 0 {
		return g, fmt.Sprintf("there is no AddressPool %s for this Service: see its namespaces and loadBalancerClass", s.requestedPool)
	}
	if s.requestedPool == "" {
		candidates = slices.DeleteFunc(candidates, func(q *addressPool) bool { return q.assignOnlyOnRequest })
	}
	candidates = slices.DeleteFunc(candidates, func(q *addressPool) bool {
		return !slices.ContainsFunc(q.ranges, func(r pool.Range) bool { return r.First.BitLen() == family })
	})
	if len(candidates) == 0 {
		return g, "no AddressPool has " + familyName(family) + " addresses for it"
	}
	if s.shareKey != "" { // prefer the address of Services with the same sharing key
		for _, q := range candidates {
			if a := p.findShareableAddr(s, q, family); a.IsValid() {
				return q.allocationForAddr(a), ""
			}
		}
	}
	var names []string
	for _, q := range candidates {
		names = append(names, q.name)
		for _, r := range q.ranges {
			if r.First.BitLen() != family {
				continue
			}
			for a := r.First; a.IsValid() && r.Contains(a); a = a.Next() {
				if !excludedFromAutoAssign(a) && len(p.servicesByAddr[a]) == 0 && p.conflictingHolder(a, s, p.releasingServicesByAddr) == "" {
					return q.allocationForAddr(a), ""
				}
			}
		}
	}
	return g, fmt.Sprintf("every %s address of AddressPool %s is in use", familyName(family), strings.Join(names, ", "))
}

// findRequestedAddr returns the first requested address that is available to s.
func (p *planner) findRequestedAddr(s *service, candidates []*addressPool, wants []netip.Addr) (g pool.Allocation, why string) {
	var reasons []string
	for _, a := range wants {
		i := slices.IndexFunc(candidates, func(q *addressPool) bool { return q.contains(a) })
		if i < 0 {
			reasons = append(reasons, fmt.Sprintf("the requested address %s is in no AddressPool for this Service", a))
			continue
		}
		if holder := p.conflictingHolder(a, s, p.servicesByAddr, p.releasingServicesByAddr); holder != "" {
			reasons = append(reasons, fmt.Sprintf("the requested address %s is in use by %s", a, holder))
			continue
		}
		return candidates[i].allocationForAddr(a), ""
	}
	return g, strings.Join(reasons, "; ")
}

// findShareableAddr returns the lowest address of a pool that is in use and that s can share.
func (p *planner) findShareableAddr(s *service, q *addressPool, family int) (best netip.Addr) {
	for a, users := range p.servicesByAddr {
		if a.BitLen() == family && len(users) > 0 && q.contains(a) && (!best.IsValid() || a.Less(best)) && p.conflictingHolder(a, s, p.servicesByAddr, p.releasingServicesByAddr) == "" {
			best = a
		}
	}
	return best
}

// excludedFromAutoAssign reports whether an address is excluded from automatic assignment. The first and last address of a /24 are
// often the network and broadcast addresses, and some devices always treat them that way. The first address of a /64 is
// the subnet-router anycast address, which every router and thus every node answers (RFC 4291 section 2.6.1).
func excludedFromAutoAssign(a netip.Addr) bool {
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().Addr() == a
	}
	return a.As4()[3] == 0 || a.As4()[3] == 255
}
