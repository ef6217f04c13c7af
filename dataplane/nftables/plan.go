package nftables

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
)

// frontendPlanner collects the table items of one frontend.
type frontendPlanner struct {
	table       *netrules.IncrementalTable
	service     *dataplane.Service
	ipFamily    netrules.Family
	kind        *frontendKind
	frontendKey netrules.Tuple
	tableItems  []*netrules.Item
}

// planFrontend adds the elements and chains of a Service's frontend to the table, and returns the references to them. It
// preserves existing slots and affinity IDs.
func planFrontend(table *netrules.IncrementalTable, at frontend, s *dataplane.Service) []*netrules.Item {
	p := &frontendPlanner{table: table, service: s, ipFamily: netrules.Family(s.Family), kind: &ipFrontends, frontendKey: at.key(),
		tableItems: make([]*netrules.Item, 0, len(s.Endpoints)+2)}
	if !at.addr.IsValid() {
		p.kind = &nodePortFrontends
	}
	name := s.PortName()
	name = name[:min(len(name), 127)]
	switch sel := s.Select(); {
	case len(sel.Cluster) == 0:
		p.addElement(p.kind.noEndpointsSet, p.frontendKey, name)
	case at.addr == s.ClusterIP:
		p.addElement(clusterIPsSet, p.frontendKey, name)
		p.addLoadBalancing(p.kind.allEndpoints, sel.Internal, s.InternalLocal)
	case s.ExternalLocal:
		p.addElement(p.kind.localPolicySet, p.frontendKey, name)
		p.addLoadBalancing(p.kind.allEndpoints, sel.Cluster, false)
		p.addLoadBalancing(p.kind.localEndpoints, sel.Local, true)
	default:
		p.addElement(p.kind.clusterPolicySet, p.frontendKey, name)
		p.addLoadBalancing(p.kind.allEndpoints, sel.Cluster, false)
	}
	if slices.Contains(s.Reserved, at.addr) {
		p.addElement(reservedIPsSet, netrules.Tuple{}.Addr(at.addr), "")
	}
	if len(s.SourceRanges) > 0 && slices.Contains(s.LoadBalancerIPs, at.addr) {
		p.dispatchToChain(sourceRangesSet, p.chainName("sources"), p.sourceRangeRules())
	}
	return p.tableItems
}

func (p *frontendPlanner) addElement(set string, key netrules.Tuple, value string) {
	p.tableItems = append(p.tableItems, p.table.Hold(set, key, value))
}

// dispatchToChain adds a chain, and a verdict map element that sends the frontend's traffic to it.
func (p *frontendPlanner) dispatchToChain(set, chain string, rules []netrules.TableRule) {
	p.tableItems = append(p.tableItems, p.table.HoldChain(chain, rules))
	p.addElement(set, p.frontendKey, chain)
}

func (p *frontendPlanner) chainName(kind string) string {
	return fmt.Sprintf("%s/%s/%s/%s/%s", kind, p.service.Namespace, p.service.Name, p.service.Protocol, p.service.Port)
}

// addLoadBalancing distributes the frontend's connections over eps. local is true if traffic policy Local selected eps.
func (p *frontendPlanner) addLoadBalancing(pool endpointPool, eps []dataplane.Endpoint, local bool) {
	values := make([]string, len(eps))
	for i, e := range eps {
		a := e.Addr.Addr()
		values[i] = string(make(netrules.Tuple, 0, 20).Addr(a).Port(e.Addr.Port()))
		if e.Local || e.Unplaced {
			p.addElement(hairpinSet, netrules.Tuple{}.Addr(a).Addr(a), "")
		}
	}
	for slot, v := range assignEndpointSlots(values, func(slot int) (string, bool) {
		return p.table.Value(pool.endpointSlotMap, p.frontendKey.Number(uint32(slot)))
	}) {
		p.addElement(pool.endpointSlotMap, p.frontendKey.Number(uint32(slot)), v)
	}
	switch sticky := p.service.AffinityTimeout > 0; {
	case sticky && local:
		p.dispatchToChain(pool.selectionOverrideMap, p.chainName("affinity-local"), p.affinityRules(eps))
	case sticky:
		p.dispatchToChain(pool.selectionOverrideMap, p.chainName("affinity"), p.affinityRules(eps))
	case len(eps) > defaultEndpointSlots:
		slots := uint32(1) << bits.Len(uint(len(eps)-1))
		p.dispatchToChain(pool.selectionOverrideMap, fmt.Sprintf("%s-%d", pool.endpointSlotMap, slots), selectionRules(p.ipFamily, p.kind, pool, selectionModuliForSlots(slots)))
	}
}

// assignEndpointSlots puts n endpoints in the first n slots. An endpoint that already has one of these slots keeps it, and the
// others fill the gaps.
func assignEndpointSlots(endpoints []string, previous func(slot int) (string, bool)) []string {
	if _, ok := previous(0); !ok {
		return endpoints
	}
	unassigned := make(map[string]int, len(endpoints))
	for _, e := range endpoints {
		unassigned[e]++
	}
	slots := make([]string, len(endpoints))
	for i := range slots {
		if e, ok := previous(i); ok && unassigned[e] > 0 {
			slots[i] = e
			unassigned[e]--
		}
	}
	gap := 0
	for _, e := range endpoints {
		if unassigned[e] > 0 {
			gap += slices.Index(slots[gap:], "")
			slots[gap] = e
			unassigned[e]--
		}
	}
	return slots
}

// affinityRules returns rules that send a known client to its previous endpoint, and a new client to a uniformly random
// one.
func (p *frontendPlanner) affinityRules(eps []dataplane.Endpoint) []netrules.TableRule {
	var known, fresh []netrules.TableRule
	proto := netrules.ProtocolField().Is(byte(p.service.Protocol)) // nft cannot load a saved DNAT port without a protocol match
	for i, e := range eps {
		clientKey := affinityKey(p.ipFamily, p.affinityID(e.Addr))
		remember, send := clientKey.Remember(affinityClientsSet, p.service.AffinityTimeout), netrules.TranslateTo(p.ipFamily, e.Addr)
		known = append(known, rule(proto, clientKey.In(affinityClientsSet), remember, send))
		fresh = append(fresh, rule(proto, netrules.RandomField(0, uint32(len(eps)-i)).Is(0, 0, 0, 0), remember, send))
	}
	return append(known, fresh...)
}

// affinityID returns the number that ties clients to an endpoint across all frontends of the Service. An endpoint that
// is removed and added again gets a new ID, so its former clients stay with their new endpoints.
func (p *frontendPlanner) affinityID(e netip.AddrPort) uint32 {
	key := frontend{p.service.ClusterIP, p.service.ServicePort, p.service.Protocol}.key().Addr(e.Addr()).Port(e.Port())
	v, ok := p.table.Value(affinityIDsSet, key)
	if !ok {
		v = string(netrules.Tuple{}.Number(uint32(rand.Int32())))
	}
	p.addElement(affinityIDsSet, key, v)
	return binary.NativeEndian.Uint32([]byte(v))
}

// sourceRangeRules returns rules that drop traffic from outside the Service's loadBalancerSourceRanges.
func (p *frontendPlanner) sourceRangeRules() (rules []netrules.TableRule) {
	for _, r := range prefixesOfFamily(p.service.SourceRanges, p.service.Family) {
		rules = append(rules, rule(netrules.From(p.ipFamily, r), returnVerdict))
	}
	for _, a := range p.service.LoadBalancerIPs { // The node uses a local LoadBalancer IP as the source when it connects to that IP.
		rules = append(rules, rule(netrules.From(p.ipFamily, netip.PrefixFrom(a, a.BitLen())), returnVerdict))
	}
	return append(rules, rule(drop))
}
