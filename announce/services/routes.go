package services

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/announce/bgp"
	"github.com/tripod-cluster/tripod/announce/pool"
)

// told is what a router hears from this node.
type told struct {
	UID     types.UID   `json:"uid"` // of the BGPPeer
	Peering bgp.Peering `json:"peering"`
	Routes  bgp.Routes  `json:"routes"`
}

// speech is all that routers hear from this node, by the names of their BGPPeers.
type speech map[string]told

// addresses are those that any router is told of.
func (s speech) addresses() map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, t := range s {
		for a := range t.Routes {
			out[a] = true
		}
	}
	return out
}

// fault is what is wrong with a BGPPeer before there is a session to tell of it.
type fault struct {
	peer         string
	uid          types.UID
	reason, what string
}

const noPassword = "NoPassword"

func (f fault) Error() string { return "BGPPeer " + f.peer + " " + f.what }

// site is all that decides about routes.
type site struct {
	self      *corev1.Node // nil: the cluster has it not
	nodes     []*corev1.Node
	services  []*corev1.Service
	overdue   map[netip.Addr]*corev1.Service // addresses whose mark has not come back
	claims    map[netip.Addr]claim
	routers   map[string]*router
	pools     map[string]*addressPool
	passwords map[string][]byte
}

// plan says what this node tells which router, and why some are told nothing. It is pure; was is the plan before.
func (s site) plan(was speech) (speech, []fault) {
	out := speech{}
	var faults []fault
	first := map[netip.AddrPort]string{}
	for _, name := range slices.Sorted(maps.Keys(s.routers)) {
		r := s.routers[name]
		if !r.selects(s.self) {
			continue
		}
		p := r.peering(see(s.self, true))
		if other, ok := first[p.Router]; ok { // each session would end the other
			faults = append(faults, fault{name, r.UID, "SameRouter", "is left out: " + other + " is the same router; give them other nodes"})
			continue
		}
		first[p.Router] = name
		if key := r.Spec.PasswordKey; key != "" {
			if len(s.passwords[key]) == 0 {
				faults = append(faults, fault{name, r.UID, noPassword, fmt.Sprintf("has no password: put it at key %s of Secret %s/%s", key, metav1.NamespaceSystem, pool.Passwords)})
			}
			// A Secret that is deleted and made anew ends no session.
			if p.Password = cmp.Or(string(s.passwords[key]), was[name].Peering.Password); p.Password == "" {
				continue
			}
		}
		out[name] = told{r.UID, p, s.routes(r, was[name].Routes)}
	}
	return out, faults
}

// routes are those for one router.
func (s site) routes(r *router, was bgp.Routes) bgp.Routes {
	out, speakers, self := bgp.Routes{}, speakerCache{}, see(s.self, true)
	for a, c := range s.claims {
		p := s.routedBy(c.given)
		if p == nil || !r.takes(a, p) {
			continue
		}
		if draws, first := attracts(c, self, speakers.of(s, a, p)); draws {
			route := p.route
			route.Standby = c.sticky && !first
			out[a] = route
		}
	}
	for a, route := range was { // of a Service that was replaced without the mark, which the control plane puts back
		if s.withoutMark(a) != nil && s.overdue[a] == nil {
			out[a] = route
		}
	}
	return out
}

// withoutMark is a Service that has an address which no mark names; nil: there is none.
func (s site) withoutMark(a netip.Addr) *corev1.Service {
	if _, ok := s.claims[a]; ok {
		return nil
	}
	for _, svc := range s.services {
		if names(svc, a) {
			return svc
		}
	}
	return nil
}

// routedBy is the pool that says who hears of an address, and with which communities; nil: nobody does. The mark alone
// does not count, since the Service's owner can write it.
func (s site) routedBy(g pool.Given) *addressPool {
	p := s.pools[g.Pool]
	if p == nil || !g.Way.Routed() || !slices.Contains(p.Spec.Announce, "BGP") {
		return nil
	}
	if !p.has(g.Addr) { // it has shrunk, unless the address is another's
		for _, other := range s.pools {
			if other.has(g.Addr) {
				return nil
			}
		}
	}
	return p
}

// isFirstFor reports whether no Ready node with a name before this node's has the router too.
func (s site) isFirstFor(r *router) bool {
	return !slices.ContainsFunc(s.nodes, func(n *corev1.Node) bool { return n.Name < s.self.Name && ready(n) && r.selects(n) })
}

// speakerCache keeps the results of site.speakers, which are the same for a pool's addresses of one family.
type speakerCache map[poolFamily][]machine

type poolFamily struct {
	pool   string
	family int
}

func (c speakerCache) of(s site, a netip.Addr, p *addressPool) []machine {
	k := poolFamily{p.Name, family(a)}
	if c[k] == nil {
		c[k] = s.speakers(a, p)
	}
	return c[k]
}

// speakers are the nodes that have a router for such an address.
func (s site) speakers(a netip.Addr, p *addressPool) (out []machine) {
	for _, n := range s.nodes {
		for _, r := range s.routers {
			if r.takes(a, p) && r.selects(n) {
				out = append(out, see(n, true))
				break
			}
		}
	}
	return out
}

// attracts says whether a node draws an address's traffic: all do that are as fit for it as the first choice.
func attracts(c claim, self machine, nodes []machine) (draws, first bool) {
	if self.excluded || c.near && !c.on[self.name] {
		return false, false
	}
	name, _ := choose(c, nodes)
	i := slices.IndexFunc(nodes, func(m machine) bool { return m.name == name })
	if i < 0 { // none is Ready, which says more of the control plane than of them
		return true, true
	}
	return self.alive && self.rank(c.addr) == nodes[i].rank(c.addr), name == self.name
}
