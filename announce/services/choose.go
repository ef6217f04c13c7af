package services

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/announce/pool"
)

// machine is a node as far as it decides.
type machine struct {
	name string
	// excluded: never, says an operator. leaving: only if nobody else can.
	alive, excluded, leaving bool
	ready                    bool          // by the control plane's word alone
	addrs                    [2]netip.Addr // its first InternalIP of each family
	// report is nil if the node publishes none. Only a Keeper sets it: routes do not depend on a segment.
	report *pool.NodeReport
}

// handicap is 0 for a node that can serve an address on the segment, by its report, and higher the less it can.
func (m machine) handicap(a netip.Addr) (h int) {
	if m.report != nil && !m.report.Serving {
		h++
	}
	if m.report != nil && !m.report.Reaches(a) {
		h += 2
	}
	return h
}

// at is the node's own address in the family of another; invalid: it has none.
func (m machine) at(like netip.Addr) netip.Addr { return m.addrs[family(like)] }

// rank is lower for nodes that are to have an address sooner. One without the family comes last and not never, so that
// somebody says why the address is nowhere.
func (m machine) rank(a netip.Addr) (r int) {
	if m.leaving {
		r++
	}
	if !m.at(a).IsValid() {
		r += 2
	}
	return r
}

// see is how a node is. It lives if the control plane says so and nobody who hears it knows better.
func see(n *corev1.Node, heard bool) machine {
	_, excluded := n.Labels[corev1.LabelNodeExcludeBalancers]
	m := machine{name: n.Name, ready: ready(n), alive: heard && ready(n), excluded: excluded, leaving: n.Spec.Unschedulable || n.DeletionTimestamp != nil}
	for _, a := range n.Status.Addresses {
		ip, err := netip.ParseAddr(a.Address)
		if ip = ip.Unmap(); err == nil && a.Type == corev1.NodeInternalIP && !m.at(ip).IsValid() {
			m.addrs[family(ip)] = ip
		}
	}
	return m
}

// ready is a node that its control plane hears, and that says to be well.
func ready(n *corev1.Node) bool {
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady {
			return c.Status == corev1.ConditionTrue
		}
	}
	return false
}

// claim is an address that some node is to have.
type claim struct {
	addr  netip.Addr
	given pool.Given
	// sticky: a client is to stay with its pod, which each node remembers for itself.
	sticky bool
	// near: only a node with endpoints can take connections. There are none where nobody has any.
	near bool
	on   map[string]bool // nodes with endpoints
	svc  *corev1.Service // one of those that have the address
}

// choose says which node has an address. known is false where nobody can have it now who may: it stays where it is then.
// It is pure, and the same on all nodes.
//
// Nodes of earlier releases ignore reports. So the first choice ignores them too, and only if that node reports that it
// cannot serve the address does it go to the best of the nodes that publish reports. If none can serve it, one is chosen
// all the same, and says why.
func choose(c claim, nodes []machine) (name string, known bool) {
	var first, fittest candidate
	allowed, at := false, place(c.addr)
	for i := range nodes {
		n := &nodes[i]
		if n.excluded {
			continue
		}
		allowed = true
		if !n.alive || c.near && !c.on[n.name] {
			continue
		}
		x := candidate{node: n, rank: n.rank(c.addr), score: score(n.name, at)}
		if x.beats(first) {
			first = x
		}
		if n.report != nil {
			if x.handicap = n.handicap(c.addr); x.beats(fittest) {
				fittest = x
			}
		}
	}
	switch {
	case first.node == nil:
		return "", !allowed
	case first.node.report == nil:
		return first.node.name, true
	}
	return fittest.node.name, true
}

// candidate is a node with its standing for one address.
type candidate struct {
	node           *machine
	handicap, rank int
	score          uint64
}

func (a candidate) beats(b candidate) bool {
	return b.node == nil || cmp.Or(a.handicap-b.handicap, a.rank-b.rank, cmp.Compare(b.score, a.score), cmp.Compare(a.node.name, b.node.name)) < 0
}

// place and score are the hash of an address and a node (rendezvous hashing). Each node computes it for all of them
// whenever one changes, so it is a quick one: FNV-1a, and the last step of splitmix64.
func place(a netip.Addr) uint64 {
	b := a.As16()
	return mix(binary.BigEndian.Uint64(b[:8]) ^ mix(binary.BigEndian.Uint64(b[8:])))
}

func score(name string, at uint64) uint64 {
	v := uint64(14695981039346656037)
	for i := range len(name) {
		v = (v ^ uint64(name[i])) * 1099511628211
	}
	return mix(v ^ at)
}

func mix(v uint64) uint64 {
	v = (v ^ v>>30) * 0xbf58476d1ce4e5b9
	v = (v ^ v>>27) * 0x94d049bb133111eb
	return v ^ v>>31
}

// claims lists the addresses of Services that the control plane gave, each once.
func claims(services []*corev1.Service, slicesOf func(*corev1.Service) []*discoveryv1.EndpointSlice) map[netip.Addr]claim {
	out := map[netip.Addr]claim{}
	for _, s := range services {
		if s.Spec.Type != corev1.ServiceTypeLoadBalancer {
			continue
		}
		given := map[netip.Addr]pool.Given{}
		for _, g := range pool.ReadGiven(s.Annotations[pool.GivenKey]) {
			given[g.Addr] = g
		}
		near := s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
		for _, in := range s.Status.LoadBalancer.Ingress {
			a, err := netip.ParseAddr(in.IP)
			if a = a.Unmap(); err != nil || given[a].Addr != a {
				continue
			}
			var on map[string]bool
			if near {
				on = withEndpoints(slicesOf(s), a)
			}
			c := claim{addr: a, given: given[a], near: near, on: on, svc: s}
			have, shared := out[a] // so by Services of the same pods; the first by name speaks for all
			if shared && have.svc.Namespace+"/"+have.svc.Name < s.Namespace+"/"+s.Name {
				c = have
			}
			c.sticky = have.sticky || s.Spec.SessionAffinity == corev1.ServiceAffinityClientIP
			out[a] = c
		}
	}
	return out
}

// names tells whether a Service has an address, by whoever's word.
func names(s *corev1.Service, addr netip.Addr) bool {
	return s.Spec.Type == corev1.ServiceTypeLoadBalancer && slices.ContainsFunc(s.Status.LoadBalancer.Ingress, func(in corev1.LoadBalancerIngress) bool {
		a, err := netip.ParseAddr(in.IP)
		return err == nil && a.Unmap() == addr
	})
}

// withEndpoints are the nodes that have ready endpoints of an address's family; where there are none, those whose
// endpoints serve while they end, as the Service rules have it.
func withEndpoints(all []*discoveryv1.EndpointSlice, like netip.Addr) map[string]bool {
	ready, serving := map[string]bool{}, map[string]bool{}
	for _, s := range all {
		if (s.AddressType == discoveryv1.AddressTypeIPv6) != like.Is6() {
			continue
		}
		for _, e := range s.Endpoints {
			if e.NodeName == nil {
				continue
			}
			isReady := e.Conditions.Ready == nil || *e.Conditions.Ready
			switch {
			case isReady:
				ready[*e.NodeName] = true
			case ptr.Deref(e.Conditions.Serving, ptr.Deref(e.Conditions.Terminating, false)):
				serving[*e.NodeName] = true
			}
		}
	}
	if len(ready) == 0 {
		return serving
	}
	return ready
}
