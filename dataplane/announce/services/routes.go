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

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// peerPlan holds the session settings and routes for one router.
type peerPlan struct {
	UID     types.UID   `json:"uid"` // of the BGPPeer
	Peering bgp.Peering `json:"peering"`
	Routes  bgp.Routes  `json:"routes"`
}

// routePlan holds everything that this node advertises, by BGPPeer name.
type routePlan map[string]peerPlan

// addresses returns the addresses that are advertised to at least one router.
func (s routePlan) addresses() map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for _, t := range s {
		for a := range t.Routes {
			out[a] = true
		}
	}
	return out
}

// peerError is a configuration problem of a BGPPeer that is found before a session starts.
type peerError struct {
	peer            string
	uid             types.UID
	reason, message string
}

const reasonNoPassword = "NoPassword"

func (f peerError) Error() string { return "BGPPeer " + f.peer + " " + f.message }

// clusterSnapshot holds all inputs of a routePlan.
type clusterSnapshot struct {
	self                   *corev1.Node // nil if this node's Node does not exist
	nodes                  []*corev1.Node
	services               []*corev1.Service
	annotationGraceExpired map[netip.Addr]*corev1.Service // addresses whose allocation annotation was not restored in time
	addresses              map[netip.Addr]serviceAddress
	routers                map[string]*router
	pools                  map[string]*addressPool
	passwords              map[string][]byte
}

// plan computes the routes for each router and the errors of misconfigured BGPPeers. It is pure.
func (s clusterSnapshot) plan(previous routePlan) (routePlan, []peerError) {
	out := routePlan{}
	var peerErrors []peerError
	first := map[netip.AddrPort]string{}
	for _, name := range slices.Sorted(maps.Keys(s.routers)) {
		r := s.routers[name]
		if !r.selects(s.self) {
			continue
		}
		p := r.peering(newNodeInfo(s.self, true))
		if other, ok := first[p.Router]; ok { // Two sessions with one router would keep closing each other.
			peerErrors = append(peerErrors, peerError{name, r.UID, "SameRouter", "is ignored: " + other + " is the same router; make them select different nodes"})
			continue
		}
		first[p.Router] = name
		if key := r.Spec.PasswordKey; key != "" {
			if len(s.passwords[key]) == 0 {
				peerErrors = append(peerErrors, peerError{name, r.UID, reasonNoPassword, fmt.Sprintf("has no password: put it at key %s of Secret %s/%s", key, metav1.NamespaceSystem, pool.Passwords)})
			}
			// Fall back to the previous password, so that recreating the Secret does not close the session.
			if p.Password = cmp.Or(string(s.passwords[key]), previous[name].Peering.Password); p.Password == "" {
				continue
			}
		}
		out[name] = peerPlan{r.UID, p, s.routesForRouter(r, previous[name].Routes)}
	}
	return out, peerErrors
}

// routesForRouter computes the routes for one router.
func (s clusterSnapshot) routesForRouter(r *router, previous bgp.Routes) bgp.Routes {
	out, speakers, self := bgp.Routes{}, speakerCache{}, newNodeInfo(s.self, true)
	for a, c := range s.addresses {
		p := s.bgpPoolFor(c.allocation)
		if p == nil || !r.acceptsAddress(a, p) {
			continue
		}
		if advertise, first := shouldAdvertise(c, self, speakers.speakersFor(s, a, p)); advertise {
			route := p.route
			route.Standby = c.clientIPAffinity && !first
			out[a] = route
		}
	}
	for a, route := range previous { // Keep the routes of a replaced Service while the control plane restores its annotation.
		if s.unannotatedService(a) != nil && s.annotationGraceExpired[a] == nil {
			out[a] = route
		}
	}
	return out
}

// unannotatedService returns a Service that has the address in its status although no allocation annotation lists it,
// or nil.
func (s clusterSnapshot) unannotatedService(a netip.Addr) *corev1.Service {
	if _, ok := s.addresses[a]; ok {
		return nil
	}
	for _, svc := range s.services {
		if hasIngressIP(svc, a) {
			return svc
		}
	}
	return nil
}

// bgpPoolFor returns the pool that determines the routers and communities for an address, or nil if the address must
// not be advertised. The annotation alone is not trusted, because the Service's owner can write it.
func (s clusterSnapshot) bgpPoolFor(g pool.Allocation) *addressPool {
	p := s.pools[g.Pool]
	if p == nil || !g.Way.Routed() || !slices.Contains(p.Spec.Announce, "BGP") {
		return nil
	}
	if !p.contains(g.Addr) { // The pool may have shrunk. That is allowed unless the address is in another pool.
		for _, other := range s.pools {
			if other.contains(g.Addr) {
				return nil
			}
		}
	}
	return p
}

// isFirstReadyNodeFor reports whether this node sorts before all other Ready nodes that peer with the router.
func (s clusterSnapshot) isFirstReadyNodeFor(r *router) bool {
	return !slices.ContainsFunc(s.nodes, func(n *corev1.Node) bool { return n.Name < s.self.Name && kubenode.IsReady(n) && r.selects(n) })
}

// speakerCache caches clusterSnapshot.speakers, whose result depends only on the pool and the IP family.
type speakerCache map[poolFamily][]nodeInfo

type poolFamily struct {
	pool   string
	family int
}

func (c speakerCache) speakersFor(s clusterSnapshot, a netip.Addr, p *addressPool) []nodeInfo {
	k := poolFamily{p.Name, familyIndex(a)}
	if c[k] == nil {
		c[k] = s.nodesPeeringForAddress(a, p)
	}
	return c[k]
}

// nodesPeeringForAddress returns the nodes that peer with a router that accepts the address.
func (s clusterSnapshot) nodesPeeringForAddress(a netip.Addr, p *addressPool) (out []nodeInfo) {
	for _, n := range s.nodes {
		for _, r := range s.routers {
			if r.acceptsAddress(a, p) && r.selects(n) {
				out = append(out, newNodeInfo(n, true))
				break
			}
		}
	}
	return out
}

// shouldAdvertise reports whether a node advertises an address, and whether it is the owner. Every node that ranks as
// high as the owner advertises it.
func shouldAdvertise(c serviceAddress, self nodeInfo, nodes []nodeInfo) (advertise, first bool) {
	if self.excluded || c.localTrafficPolicy && !c.endpointNodes[self.name] {
		return false, false
	}
	name, _ := chooseOwner(c, nodes)
	i := slices.IndexFunc(nodes, func(m nodeInfo) bool { return m.name == name })
	if i < 0 { // No node is Ready, which more likely indicates a control plane problem.
		return true, true
	}
	return self.alive && self.ownershipRank(c.addr) == nodes[i].ownershipRank(c.addr), name == self.name
}
