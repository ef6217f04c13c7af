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

// planner holds what one front needs.
type planner struct {
	table *netrules.Ledger
	s     *dataplane.Service
	f     netrules.Family
	door  *door
	key   netrules.Tuple
	held  []*netrules.Item
}

// plan holds the elements and chains of a service's front. Slots and tickets stay as the table has them.
func plan(table *netrules.Ledger, at front, s *dataplane.Service) []*netrules.Item {
	p := &planner{table: table, s: s, f: netrules.Family(s.Family), door: &addresses, key: at.key(),
		held: make([]*netrules.Item, 0, len(s.Endpoints)+2)}
	if !at.addr.IsValid() {
		p.door = &nodePorts
	}
	name := s.PortName()
	name = name[:min(len(name), 127)]
	switch sel := s.Select(); {
	case len(sel.Cluster) == 0:
		p.hold(p.door.refused, p.key, name)
	case at.addr == s.ClusterIP:
		p.hold(setCluster, p.key, name)
		p.spread(p.door.all, sel.Internal, s.InternalLocal)
	case s.ExternalLocal:
		p.hold(p.door.local, p.key, name)
		p.spread(p.door.all, sel.Cluster, false)
		p.spread(p.door.here, sel.Local, true)
	default:
		p.hold(p.door.external, p.key, name)
		p.spread(p.door.all, sel.Cluster, false)
	}
	if slices.Contains(s.Reserved, at.addr) {
		p.hold(setReserved, netrules.Tuple{}.Addr(at.addr), "")
	}
	if len(s.SourceRanges) > 0 && slices.Contains(s.LoadBalancerIPs, at.addr) {
		p.lead(setGuarded, p.chainName("sources"), p.firewall())
	}
	return p.held
}

func (p *planner) hold(set string, key netrules.Tuple, value string) {
	p.held = append(p.held, p.table.Hold(set, key, value))
}

// lead has a verdict map send the front to a chain.
func (p *planner) lead(set, chain string, rules []netrules.TableRule) {
	p.held = append(p.held, p.table.HoldChain(chain, rules))
	p.hold(set, p.key, chain)
}

func (p *planner) chainName(kind string) string {
	return fmt.Sprintf("%s/%s/%s/%s/%s", kind, p.s.Namespace, p.s.Name, p.s.Protocol, p.s.Port)
}

// spread makes the front's connections go to eps. local: they are the choice of policy Local.
func (p *planner) spread(in pool, eps []dataplane.Endpoint, local bool) {
	values := make([]string, len(eps))
	for i, e := range eps {
		a := e.Addr.Addr()
		values[i] = string(make(netrules.Tuple, 0, 20).Addr(a).Port(e.Addr.Port()))
		if e.Local || e.Unplaced {
			p.hold(setHairpin, netrules.Tuple{}.Addr(a).Addr(a), "")
		}
	}
	for slot, v := range seat(values, func(slot int) (string, bool) { return p.table.Value(in.slots, p.key.Number(uint32(slot))) }) {
		p.hold(in.slots, p.key.Number(uint32(slot)), v)
	}
	switch sticky := p.s.AffinityTimeout > 0; {
	case sticky && local:
		p.lead(in.special, p.chainName("affinity-local"), p.affinity(eps))
	case sticky:
		p.lead(in.special, p.chainName("affinity"), p.affinity(eps))
	case len(eps) > narrow:
		slots := uint32(1) << bits.Len(uint(len(eps)-1))
		p.lead(in.special, fmt.Sprintf("%s-%d", in.slots, slots), draw(p.f, p.door, in, wideDraws(slots)))
	}
}

// seat gives n endpoints the first n slots. Those that have one of them keep it; the others fill the gaps.
func seat(endpoints []string, had func(slot int) (string, bool)) []string {
	if _, ok := had(0); !ok {
		return endpoints
	}
	standing := make(map[string]int, len(endpoints))
	for _, e := range endpoints {
		standing[e]++
	}
	slots := make([]string, len(endpoints))
	for i := range slots {
		if e, ok := had(i); ok && standing[e] > 0 {
			slots[i] = e
			standing[e]--
		}
	}
	gap := 0
	for _, e := range endpoints {
		if standing[e] > 0 {
			gap += slices.Index(slots[gap:], "")
			slots[gap] = e
			standing[e]--
		}
	}
	return slots
}

// affinity sends a client to the endpoint whose ticket it has, or else to each with the probability that makes all equal.
func (p *planner) affinity(eps []dataplane.Endpoint) []netrules.TableRule {
	var known, fresh []netrules.TableRule
	proto := netrules.ProtocolField().Is(byte(p.s.Protocol)) // nft reads no port back without
	for i, e := range eps {
		who := client(p.f, p.ticket(e.Addr))
		remember, send := who.Remember(setClients, p.s.AffinityTimeout), netrules.TranslateTo(p.f, e.Addr)
		known = append(known, rule(proto, who.In(setClients), remember, send))
		fresh = append(fresh, rule(proto, netrules.RandomField(0, uint32(len(eps)-i)).Is(0, 0, 0, 0), remember, send))
	}
	return append(known, fresh...)
}

// ticket is the number by which clients are tied to an endpoint, at all fronts of the service. An endpoint that was away
// gets a new one: its clients have another endpoint by now, and stay there.
func (p *planner) ticket(e netip.AddrPort) uint32 {
	key := front{p.s.ClusterIP, p.s.ServicePort, p.s.Protocol}.key().Addr(e.Addr()).Port(e.Port())
	v, ok := p.table.Value(setTickets, key)
	if !ok {
		v = string(netrules.Tuple{}.Number(uint32(rand.Int32())))
	}
	p.hold(setTickets, key, v)
	return binary.NativeEndian.Uint32([]byte(v))
}

// firewall lets the source ranges through to the load balancer addresses.
func (p *planner) firewall() (rules []netrules.TableRule) {
	for _, r := range ofFamily(p.s.SourceRanges, p.s.Family) {
		rules = append(rules, rule(netrules.From(p.f, r), back))
	}
	for _, a := range p.s.LoadBalancerIPs { // the node itself speaks from the address it speaks to
		rules = append(rules, rule(netrules.From(p.f, netip.PrefixFrom(a, a.BitLen())), back))
	}
	return append(rules, rule(drop))
}
