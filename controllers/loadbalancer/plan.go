package loadbalancer

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/announce/pool"
)

// addressPool is an AddressPool as far as it decides.
type addressPool struct {
	name       string
	ranges     []pool.Range
	manual     bool     // gives only to who asks for it, or for an address of it
	namespaces []string // whose Services it is for; empty: everybody's
	class      string   // of Services; empty: of those without one
	way        pool.Way
	peers      []string // the BGPPeers that are told of it; empty: all
	leftOut    []string // why addresses of its spec are not in ranges
	unheard    []string // why routers are not told of it
}

// named are problems of the pool as a Service is told of them.
func (p *addressPool) named(problems []string) (out []string) {
	for _, what := range problems {
		out = append(out, "AddressPool "+p.name+": "+what)
	}
	return out
}

func (p *addressPool) give(a netip.Addr) pool.Given {
	return pool.Given{Addr: a, Pool: p.name, Way: p.way}
}

func (p *addressPool) has(a netip.Addr) bool {
	return slices.ContainsFunc(p.ranges, func(r pool.Range) bool { return r.Contains(a) })
}

func (p *addressPool) serves(s *service) bool {
	return p.class == s.class && (len(p.namespaces) == 0 || slices.Contains(p.namespaces, s.namespace))
}

// port is what two Services with one address cannot both have.
type port struct {
	protocol string
	number   int32
}

// service is a Service of type LoadBalancer that gets its addresses here.
type service struct {
	uid, namespace, name string
	created              time.Time
	class                string
	families             []int // lengths in bits: 32, 128
	lenient              bool  // content with one of the families
	asked                []netip.Addr
	unclear              string       // what is wrong with what it asks for
	pool                 string       // the one it asks for
	has                  []pool.Given // what it was given before
	tried                []pool.Given // what it may have been given: nobody knows
	share                string       // key; empty: shares with nobody
	ports                []port
	// endpoints are the same for Services that the same nodes can take connections for: empty where all can.
	endpoints string
	// granted are the sharing terms with which it got its addresses; empty: none are recorded.
	granted string
	// displaced are shared addresses that it had to leave after an edit, and returns to when it can share them again.
	displaced []netip.Addr
}

func (s *service) key() string { return s.namespace + "/" + s.name }

// answer is what a Service has by a plan.
type answer struct {
	given []pool.Given
	why   string // the reason where an address is missing
	// outside are addresses that it keeps, though no pool would give them now.
	outside []netip.Addr
	// unrouted are those of them that routers hear of no more, since their pool is gone, or is not routed.
	unrouted []netip.Addr
	// unheard says which routers the pools of its addresses lack.
	unheard string
	// lost says which addresses it must give up although it asks for no others, and to whom.
	lost []string
	// displaced are the shared addresses that it returns to when it can.
	displaced []netip.Addr
	// unserved says why no node announces one of its addresses. It is filled in after the plan.
	unserved string
}

// plan says which Service has which addresses. It is pure, and independent of the order of its arguments. taken are
// addresses that others have, and who.
//
// A Service keeps its address until it asks for another. If two can no longer share one, the edited Service gives way, or
// the younger if both were edited. Where pools have changed since, an operator decides when a Service moves.
//
// What a Service gives up by a plan nobody else gets by the same one, so that it does not matter in which order the answers are written.
func plan(services []*service, pools []*addressPool, taken map[netip.Addr]string) map[string]answer {
	services, pools = slices.Clone(services), slices.Clone(pools)
	slices.SortFunc(services, func(a, b *service) int {
		return cmp.Or(a.created.Compare(b.created), strings.Compare(a.uid, b.uid))
	})
	slices.SortFunc(pools, func(a, b *addressPool) int { // those for few first, so that they are used at all
		return cmp.Or(cmp.Compare(boolInt(len(a.namespaces) == 0), boolInt(len(b.namespaces) == 0)), strings.Compare(a.name, b.name))
	})
	p := &planner{pools: pools, taken: taken, users: map[netip.Addr][]*service{}, leaving: map[netip.Addr][]*service{}}
	out := map[string]answer{}
	for _, s := range services {
		for _, g := range s.tried {
			p.leaving[g.Addr] = append(p.leaving[g.Addr], s)
		}
	}
	for _, s := range slices.SortedStableFunc(slices.Values(services), func(a, b *service) int { return a.editRank() - b.editRank() }) {
		out[s.uid] = p.keep(s)
	}
	for _, s := range services {
		out[s.uid] = p.rejoin(s, out[s.uid])
	}
	// Who takes any address is not to take the one that another asks for.
	slices.SortStableFunc(services, func(a, b *service) int { return boolInt(len(a.asked) == 0) - boolInt(len(b.asked) == 0) })
	for _, s := range services {
		a := p.complete(s, out[s.uid])
		a.unheard = p.unheard(a.given)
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
	pools []*addressPool
	taken map[netip.Addr]string
	users map[netip.Addr][]*service
	// leaving are those who had an address until now, or may have it.
	leaving map[netip.Addr][]*service
}

// keep is what s had, and still may have.
func (p *planner) keep(s *service) (a answer) {
	for _, g := range s.has {
		from := p.poolOf(g, s)
		if from != nil {
			g = from.give(g.Addr)
		}
		wants := s.wants(g.Addr.BitLen())
		another := len(wants) > 0 && !slices.Contains(wants, g.Addr) || s.pool != "" && g.Pool != s.pool
		if another || !slices.Contains(s.families, g.Addr.BitLen()) || a.has(g.Addr.BitLen()) {
			p.leaving[g.Addr] = append(p.leaving[g.Addr], s)
			continue
		}
		if who := p.busy(g.Addr, s, p.users); who != "" {
			p.leaving[g.Addr] = append(p.leaving[g.Addr], s)
			a.lost = append(a.lost, fmt.Sprintf("the Service gives up %s, which is the address of %s", g.Addr, who))
			if s.share != "" && len(wants) == 0 && len(p.users[g.Addr]) > 0 {
				a.displaced = append(a.displaced, g.Addr)
			}
			continue
		}
		if from == nil {
			a.outside = append(a.outside, g.Addr)
			if g.Way.Routed() && !slices.ContainsFunc(p.pools, func(q *addressPool) bool { return q.name == g.Pool && q.way.Routed() }) {
				a.unrouted = append(a.unrouted, g.Addr)
			}
		}
		a.given = append(a.given, g)
		p.users[g.Addr] = append(p.users[g.Addr], s)
	}
	return a
}

// unheard says which routers the pools of some addresses lack.
func (p *planner) unheard(given []pool.Given) string {
	var out []string
	for _, q := range p.pools {
		if slices.ContainsFunc(given, func(g pool.Given) bool { return g.Pool == q.name }) {
			out = append(out, q.named(q.unheard)...)
		}
	}
	return strings.Join(out, "; ")
}

func (a answer) has(family int) bool {
	return slices.ContainsFunc(a.given, func(g pool.Given) bool { return g.Addr.BitLen() == family })
}

// poolOf is the pool that gives s such an address: first the one it asks for, or else came from.
func (p *planner) poolOf(g pool.Given, s *service) (found *addressPool) {
	for _, q := range p.pools {
		if q.serves(s) && q.has(g.Addr) && (found == nil || q.name == cmp.Or(s.pool, g.Pool)) {
			found = q
		}
	}
	return found
}

// wants are the addresses of one family that the Service asks for.
func (s *service) wants(family int) (out []netip.Addr) {
	for _, a := range s.asked {
		if a.BitLen() == family {
			out = append(out, a)
		}
	}
	return out
}

// complete gives s what it lacks.
func (p *planner) complete(s *service, a answer) answer {
	if s.unclear != "" {
		a.why = s.unclear
		return a
	}
	var missing []string
	content := s.lenient
	for _, family := range s.families {
		if a.has(family) {
			continue
		}
		g, why := p.find(s, family)
		if why != "" {
			missing = append(missing, why)
			content = content && len(s.wants(family)) == 0
			continue
		}
		a.given = append(a.given, g)
		p.users[g.Addr] = append(p.users[g.Addr], s)
	}
	if len(missing) > 0 && (!content || len(a.given) == 0) {
		for _, q := range p.pools {
			if q.serves(s) && (s.pool == "" || s.pool == q.name) {
				missing = append(missing, q.named(q.leftOut)...)
			}
		}
		a.why = strings.Join(missing, "; ")
	}
	slices.SortStableFunc(a.given, func(x, y pool.Given) int {
		return cmp.Compare(slices.Index(s.families, x.Addr.BitLen()), slices.Index(s.families, y.Addr.BitLen()))
	})
	return a
}

// busy says who of those by address has one that s cannot share.
func (p *planner) busy(a netip.Addr, s *service, by ...map[netip.Addr][]*service) string {
	if who, ok := p.taken[a]; ok {
		return who
	}
	for _, users := range by {
		for _, o := range users[a] {
			if why := apart(s, o); o != s && why != "" {
				return "Service " + o.key() + " (" + why + ")"
			}
		}
	}
	return ""
}

// apart says why two Services cannot have one address.
func apart(a, b *service) string {
	switch {
	case a.share == "" || a.share != b.share:
		return "they do not share it: annotation " + pool.ShareKey
	case a.endpoints != b.endpoints:
		return "with externalTrafficPolicy Local only Services of the same pods share an address"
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

// find finds an address of one family for s, or says why there is none.
func (p *planner) find(s *service, family int) (g pool.Given, why string) {
	var open []*addressPool
	for _, q := range p.pools {
		if q.serves(s) && (s.pool == "" || s.pool == q.name) {
			open = append(open, q)
		}
	}
	if wants := s.wants(family); len(wants) > 0 {
		return p.asked(s, open, wants)
	}
	if s.pool != "" && len(open) == 0 {
		return g, fmt.Sprintf("there is no AddressPool %s for this Service: see its namespaces and loadBalancerClass", s.pool)
	}
	if s.pool == "" {
		open = slices.DeleteFunc(open, func(q *addressPool) bool { return q.manual })
	}
	open = slices.DeleteFunc(open, func(q *addressPool) bool {
		return !slices.ContainsFunc(q.ranges, func(r pool.Range) bool { return r.First.BitLen() == family })
	})
	if len(open) == 0 {
		return g, "no AddressPool has " + familyName(family) + " addresses for it"
	}
	if s.share != "" { // with those that it shares with, where it can be
		for _, q := range open {
			if a := p.shared(s, q, family); a.IsValid() {
				return q.give(a), ""
			}
		}
	}
	var names []string
	for _, q := range open {
		names = append(names, q.name)
		for _, r := range q.ranges {
			if r.First.BitLen() != family {
				continue
			}
			for a := r.First; a.IsValid() && r.Contains(a); a = a.Next() {
				if !odd(a) && len(p.users[a]) == 0 && p.busy(a, s, p.leaving) == "" {
					return q.give(a), ""
				}
			}
		}
	}
	return g, fmt.Sprintf("every %s address of AddressPool %s is in use", familyName(family), strings.Join(names, ", "))
}

// asked finds one of the addresses that s asks for.
func (p *planner) asked(s *service, open []*addressPool, wants []netip.Addr) (g pool.Given, why string) {
	var no []string
	for _, a := range wants {
		i := slices.IndexFunc(open, func(q *addressPool) bool { return q.has(a) })
		if i < 0 {
			no = append(no, fmt.Sprintf("%s, which it asks for, is in no AddressPool for this Service", a))
			continue
		}
		if who := p.busy(a, s, p.users, p.leaving); who != "" {
			no = append(no, fmt.Sprintf("%s, which it asks for, is that of %s", a, who))
			continue
		}
		return open[i].give(a), ""
	}
	return g, strings.Join(no, "; ")
}

// shared finds the lowest address of a pool that others have and s can have with them.
func (p *planner) shared(s *service, q *addressPool, family int) (best netip.Addr) {
	for a, users := range p.users {
		if a.BitLen() == family && len(users) > 0 && q.has(a) && (!best.IsValid() || a.Less(best)) && p.busy(a, s, p.users, p.leaving) == "" {
			best = a
		}
	}
	return best
}

// odd tells of addresses that are given to who asks for them only: the ends of a /24, which often are a network's own
// and its broadcast address, and which some machines take for those everywhere; and the first of a /64, for which every
// router of the segment answers, and so every node (RFC 4291 section 2.6.1).
func odd(a netip.Addr) bool {
	if a.Is6() {
		return netip.PrefixFrom(a, 64).Masked().Addr() == a
	}
	return a.As4()[3] == 0 || a.As4()[3] == 255
}
