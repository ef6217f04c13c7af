package services

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// nodeInfo holds the properties of a Node that determine which node owns an address.
type nodeInfo struct {
	name string
	// An excluded node has the exclude-from-external-load-balancers label and is never chosen. A draining node is
	// cordoned or being deleted, and is chosen only as a last resort.
	alive, excluded, draining bool
	ready                     bool          // the Node's Ready condition, ignoring the failure detector
	internalIPs               [2]netip.Addr // its first InternalIP of each family
	// report is nil if the node publishes none. Only L2Announcer sets it, because BGP routes do not depend on L2
	// reachability.
	report *pool.NodeReport
}

// l2ReachabilityPenalty is 0 if the node's report says that it can serve the address on the L2 network, and higher for less suitable
// nodes.
func (m nodeInfo) l2ReachabilityPenalty(a netip.Addr) (h int) {
	if m.report != nil && !m.report.Serving {
		h++
	}
	if m.report != nil && !m.report.Reaches(a) {
		h += 2
	}
	return h
}

// internalIP returns the node's InternalIP in the IP family of like, or an invalid address if it has none.
func (m nodeInfo) internalIP(like netip.Addr) netip.Addr { return m.internalIPs[familyIndex(like)] }

// ownershipRank orders the nodes for an address; lower is better. A node without the IP family ranks last but remains eligible,
// so that some node reports why the address cannot be announced.
func (m nodeInfo) ownershipRank(a netip.Addr) (r int) {
	if m.draining {
		r++
	}
	if !m.internalIP(a).IsValid() {
		r += 2
	}
	return r
}

// newNodeInfo summarizes a Node. The node is alive if it is Ready and the failure detector considers it reachable.
func newNodeInfo(n *corev1.Node, reachable bool) nodeInfo {
	_, excluded := n.Labels[corev1.LabelNodeExcludeBalancers]
	m := nodeInfo{name: n.Name, ready: kubenode.IsReady(n), alive: reachable && kubenode.IsReady(n), excluded: excluded, draining: n.Spec.Unschedulable || n.DeletionTimestamp != nil}
	for _, a := range n.Status.Addresses {
		ip, err := netip.ParseAddr(a.Address)
		if ip = ip.Unmap(); err == nil && a.Type == corev1.NodeInternalIP && !m.internalIP(ip).IsValid() {
			m.internalIPs[familyIndex(ip)] = ip
		}
	}
	return m
}

// serviceAddress is a LoadBalancer IP that some node must announce.
type serviceAddress struct {
	addr       netip.Addr
	allocation pool.Allocation
	// clientIPAffinity is true for ClientIP session affinity, which each node tracks separately.
	clientIPAffinity bool
	// localTrafficPolicy is true for externalTrafficPolicy Local: only nodes with endpoints are eligible, and there may be
	// none.
	localTrafficPolicy bool
	endpointNodes      map[string]bool // nodes with endpoints
	svc                *corev1.Service // one of the Services that share the address
}

// chooseOwner returns the node that owns an address. known is false if no eligible node is available; the address then
// stays where it is. The function is pure and gives the same result on all nodes.
//
// The first choice ignores reports, and nodes of 0.2.0 must arrive at the same owner. Only if that node reports that it
// cannot serve the address does it go to the best node that publishes a report. If no node can serve it, one is still
// chosen and reports the reason.
func chooseOwner(c serviceAddress, nodes []nodeInfo) (name string, known bool) {
	var first, fittest ownerCandidate
	allowed, addrHash := false, hashAddr(c.addr)
	for i := range nodes {
		n := &nodes[i]
		if n.excluded {
			continue
		}
		allowed = true
		if !n.alive || c.localTrafficPolicy && !c.endpointNodes[n.name] {
			continue
		}
		x := ownerCandidate{node: n, rank: n.ownershipRank(c.addr), rendezvousHashScore: rendezvousHashScore(n.name, addrHash)}
		if x.preferredOver(first) {
			first = x
		}
		if n.report != nil {
			if x.penalty = n.l2ReachabilityPenalty(c.addr); x.preferredOver(fittest) {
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

// ownerCandidate is a node with its sort keys for one address.
type ownerCandidate struct {
	node                *nodeInfo
	penalty, rank       int
	rendezvousHashScore uint64
}

func (a ownerCandidate) preferredOver(b ownerCandidate) bool {
	return b.node == nil || cmp.Or(a.penalty-b.penalty, a.rank-b.rank, cmp.Compare(b.rendezvousHashScore, a.rendezvousHashScore), cmp.Compare(a.node.name, b.node.name)) < 0
}

// hashAddr and score implement rendezvous hashing. Every change recomputes the hash for all addresses and nodes, so it
// is a cheap one: FNV-1a and the finalizer of splitmix64.
func hashAddr(a netip.Addr) uint64 {
	b := a.As16()
	return mixHashBits(binary.BigEndian.Uint64(b[:8]) ^ mixHashBits(binary.BigEndian.Uint64(b[8:])))
}

func rendezvousHashScore(name string, addrHash uint64) uint64 {
	v := uint64(14695981039346656037)
	for i := range len(name) {
		v = (v ^ uint64(name[i])) * 1099511628211
	}
	return mixHashBits(v ^ addrHash)
}

func mixHashBits(v uint64) uint64 {
	v = (v ^ v>>30) * 0xbf58476d1ce4e5b9
	v = (v ^ v>>27) * 0x94d049bb133111eb
	return v ^ v>>31
}

// allocatedAddresses returns the LoadBalancer IPs that the control plane allocated to the Services.
func allocatedAddresses(services []*corev1.Service, slicesOf func(*corev1.Service) []*discoveryv1.EndpointSlice) map[netip.Addr]serviceAddress {
	out := map[netip.Addr]serviceAddress{}
	for _, s := range services {
		if s.Spec.Type != corev1.ServiceTypeLoadBalancer {
			continue
		}
		allocation := map[netip.Addr]pool.Allocation{}
		for _, g := range pool.ParseAllocations(s.Annotations[pool.GivenKey]) {
			allocation[g.Addr] = g
		}
		localPolicy := s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
		for _, in := range s.Status.LoadBalancer.Ingress {
			a, err := netip.ParseAddr(in.IP)
			if a = a.Unmap(); err != nil || allocation[a].Addr != a {
				continue
			}
			var endpointNodes map[string]bool
			if localPolicy {
				endpointNodes = nodesWithEndpoints(slicesOf(s), a)
			}
			c := serviceAddress{addr: a, allocation: allocation[a], localTrafficPolicy: localPolicy, endpointNodes: endpointNodes, svc: s}
			have, shared := out[a] // Services that share it have the same pods, so the first by name represents all.
			if shared && have.svc.Namespace+"/"+have.svc.Name < s.Namespace+"/"+s.Name {
				c = have
			}
			c.clientIPAffinity = have.clientIPAffinity || s.Spec.SessionAffinity == corev1.ServiceAffinityClientIP
			out[a] = c
		}
	}
	return out
}

// hasIngressIP reports whether a LoadBalancer Service has addr in its status, regardless of who allocated it.
func hasIngressIP(s *corev1.Service, addr netip.Addr) bool {
	return s.Spec.Type == corev1.ServiceTypeLoadBalancer && slices.ContainsFunc(s.Status.LoadBalancer.Ingress, func(in corev1.LoadBalancerIngress) bool {
		a, err := netip.ParseAddr(in.IP)
		return err == nil && a.Unmap() == addr
	})
}

// nodesWithEndpoints returns the nodes with ready endpoints in the IP family of like. If there are none, it falls back
// to serving, terminating endpoints, as the Service rules do.
func nodesWithEndpoints(all []*discoveryv1.EndpointSlice, like netip.Addr) map[string]bool {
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
