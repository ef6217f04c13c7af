package nftables

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/netrules"
)

// planner collects the table items of one frontend.
type planner struct {
	table *netrules.IncrementalTable
	s     *dataplane.Service
	f     netrules.Family
	kind  *frontendKind
	key   netrules.Tuple
	items []*netrules.Item
}

// plan adds the elements and chains of a Service's frontend to the table, and returns the references to them. It
// preserves existing slots and affinity IDs.
func plan(table *netrules.IncrementalTable, at frontend, s *dataplane.Service) []*netrules.Item {
	p := &planner{table: table, s: s, f: netrules.Family(s.Family), kind: &addresses, key: at.key(),
		items: make([]*netrules.Item, 0, len(s.Endpoints)+2)}
	if !at.addr.IsValid() {
		p.kind = &nodePorts
	}
	name := s.PortName()
	name = name[:min(len(name), 127)]
	switch sel := s.Select(); {
	case len(sel.Cluster) == 0:
		p.addElement(p.kind.refused, p.key, name)
	case at.addr == s.ClusterIP:
		p.addElement(setCluster, p.key, name)
		p.balance(p.kind.allEndpoints, sel.Internal, s.InternalLocal)
	case s.ExternalLocal:
		p.addElement(p.kind.local, p.key, name)
		p.balance(p.kind.allEndpoints, sel.Cluster, false)
		p.balance(p.kind.localEndpoints, sel.Local, true)
	default:
		p.addElement(p.kind.external, p.key, name)
		p.balance(p.kind.allEndpoints, sel.Cluster, false)
	}
	if slices.Contains(s.Reserved, at.addr) {
		p.addElement(setReserved, netrules.Tuple{}.Addr(at.addr), "")
	}
	if len(s.SourceRanges) > 0 && slices.Contains(s.LoadBalancerIPs, at.addr) {
		p.dispatchToChain(setSourceRanges, p.chainName("sources"), p.sourceRangeRules())
	}
	return p.items
}

func (p *planner) addElement(set string, key netrules.Tuple, value string) {
	p.items = append(p.items, p.table.Hold(set, key, value))
}

// dispatchToChain adds a chain, and a verdict map element that sends the frontend's traffic to it.
func (p *planner) dispatchToChain(set, chain string, rules []netrules.TableRule) {
	p.items = append(p.items, p.table.HoldChain(chain, rules))
	p.addElement(set, p.key, chain)
}

func (p *planner) chainName(kind string) string {
	return fmt.Sprintf("%s/%s/%s/%s/%s", kind, p.s.Namespace, p.s.Name, p.s.Protocol, p.s.Port)
}

// balance distributes the frontend's connections over eps. local is true if traffic policy Local selected eps.
func (p *planner) balance(pool endpointPool, eps []dataplane.Endpoint, local bool) {
	values := make([]string, len(eps))
	for i, e := range eps {
		a := e.Addr.Addr()
		values[i] = string(make(netrules.Tuple, 0, 20).Addr(a).Port(e.Addr.Port()))
		if e.Local || e.Unplaced {
			p.addElement(setHairpin, netrules.Tuple{}.Addr(a).Addr(a), "")
		}
	}
	for slot, v := range assignSlots(values, func(slot int) (string, bool) { return p.table.Value(pool.slots, p.key.Number(uint32(slot))) }) {
		p.addElement(pool.slots, p.key.Number(uint32(slot)), v)
	}
	switch sticky := p.s.AffinityTimeout > 0; {
	case sticky && local:
		p.dispatchToChain(pool.overrides, p.chainName("affinity-local"), p.affinityRules(eps))
	case sticky:
		p.dispatchToChain(pool.overrides, p.chainName("affinity"), p.affinityRules(eps))
	case len(eps) > defaultSlots:
		slots := uint32(1) << bits.Len(uint(len(eps)-1))
		p.dispatchToChain(pool.overrides, fmt.Sprintf("%s-%d", pool.slots, slots), selectionRules(p.f, p.kind, pool, largeModuli(slots)))
	}
}

// assignSlots puts n endpoints in the first n slots. An endpoint that already has one of these slots keeps it, and the
// others fill the gaps.
func assignSlots(endpoints []string, previous func(slot int) (string, bool)) []string {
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
func (p *planner) affinityRules(eps []dataplane.Endpoint) []netrules.TableRule {
	var known, fresh []netrules.TableRule
	proto := netrules.ProtocolField().Is(byte(p.s.Protocol)) // nft cannot load a saved DNAT port without a protocol match
	for i, e := range eps {
		clientKey := affinityKey(p.f, p.affinityID(e.Addr))
		remember, send := clientKey.Remember(setAffinityClients, p.s.AffinityTimeout), netrules.TranslateTo(p.f, e.Addr)
		known = append(known, rule(proto, clientKey.In(setAffinityClients), remember, send))
		fresh = append(fresh, rule(proto, netrules.RandomField(0, uint32(len(eps)-i)).Is(0, 0, 0, 0), remember, send))
	}
	return append(known, fresh...)
}

// affinityID returns the number that ties clients to an endpoint across all frontends of the Service. An endpoint that
// is removed and added again gets a new ID, so its former clients stay with their new endpoints.
func (p *planner) affinityID(e netip.AddrPort) uint32 {
	key := frontend{p.s.ClusterIP, p.s.ServicePort, p.s.Protocol}.key().Addr(e.Addr()).Port(e.Port())
	v, ok := p.table.Value(setAffinityIDs, key)
	if !ok {
		v = string(netrules.Tuple{}.Number(uint32(rand.Int32())))
	}
	p.addElement(setAffinityIDs, key, v)
	return binary.NativeEndian.Uint32([]byte(v))
}

// sourceRangeRules returns rules that drop traffic from outside the Service's loadBalancerSourceRanges.
func (p *planner) sourceRangeRules() (rules []netrules.TableRule) {
	for _, r := range ofFamily(p.s.SourceRanges, p.s.Family) {
		rules = append(rules, rule(netrules.From(p.f, r), returnVerdict))
	}
	for _, a := range p.s.LoadBalancerIPs { // The node uses a local LoadBalancer IP as the source when it connects to that IP.
		rules = append(rules, rule(netrules.From(p.f, netip.PrefixFrom(a, a.BitLen())), returnVerdict))
	}
	return append(rules, rule(drop))
}
