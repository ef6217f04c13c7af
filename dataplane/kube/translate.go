package kube

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane"
)

const (
	// proxyNameLabel marks Services and slices that another proxy programs.
	proxyNameLabel = "service.kubernetes.io/service-proxy-name"
	// ownProxyName as its value hides a Service from other proxies only. The Service kube-dns has it.
	ownProxyName = "noded"
	// sourceRangesAnnotation is the older form of spec.loadBalancerSourceRanges.
	sourceRangesAnnotation = "service.beta.kubernetes.io/load-balancer-source-ranges"
	defaultAffinity        = 3 * time.Hour
)

// place is where this node is, and whom it reaches from there.
type place struct {
	node, zone string
	silent     map[string]bool // nodes whose hosts do not answer
}

// proxied says whether a Service is ours to program.
func proxied(svc *corev1.Service) bool {
	return !foreign(svc.Labels) && svc.Spec.Type != corev1.ServiceTypeExternalName &&
		svc.Spec.ClusterIP != "" && svc.Spec.ClusterIP != corev1.ClusterIPNone
}

// foreign says whether a Service or slice is another proxy's, or no proxy's, by its labels.
func foreign(labels map[string]string) bool {
	proxy, named := labels[proxyNameLabel]
	other := named && proxy != ownProxyName
	_, headless := labels[corev1.IsHeadlessService]
	return other || headless
}

// translate turns a Service and its slices into model services, ordered by port and family. It is pure.
func translate(svc *corev1.Service, eps []*discoveryv1.EndpointSlice, here place) []*dataplane.Service {
	if !proxied(svc) {
		return nil
	}
	var out []*dataplane.Service
	ips := svc.Spec.ClusterIPs
	if len(ips) == 0 {
		ips = []string{svc.Spec.ClusterIP}
	}
	for i := range svc.Spec.Ports {
		for _, ip := range ips {
			a, err := netip.ParseAddr(ip)
			if err != nil {
				continue
			}
			out = append(out, port(svc, &svc.Spec.Ports[i], a.Unmap(), eps, here))
		}
	}
	return out
}

func port(svc *corev1.Service, p *corev1.ServicePort, ip netip.Addr, eps []*discoveryv1.EndpointSlice, here place) *dataplane.Service {
	spec := &svc.Spec
	family := dataplane.FamilyOf(ip)
	s := &dataplane.Service{
		ID:          dataplane.ID{Namespace: svc.Namespace, Name: svc.Name, Port: p.Name, Protocol: protocol(p.Protocol), Family: family},
		ClusterIP:   ip,
		ServicePort: uint16(p.Port),
		ExternalIPs: addrs(spec.ExternalIPs, family),
		InternalLocal: spec.InternalTrafficPolicy != nil &&
			*spec.InternalTrafficPolicy == corev1.ServiceInternalTrafficPolicyLocal,
	}
	balanced := spec.Type == corev1.ServiceTypeLoadBalancer
	if balanced || spec.Type == corev1.ServiceTypeNodePort {
		s.NodePort = uint16(p.NodePort)
	}
	if balanced {
		for _, in := range svc.Status.LoadBalancer.Ingress {
			if in.IPMode == nil || *in.IPMode == corev1.LoadBalancerIPModeVIP {
				s.LoadBalancerIPs = append(s.LoadBalancerIPs, addrs([]string{in.IP}, family)...)
			}
		}
		s.Reserved = reserved(svc, s.LoadBalancerIPs)
		s.SourceRanges = sourceRanges(svc, family)
	}
	s.ExternalLocal = s.External() && spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	if balanced && s.ExternalLocal {
		s.HealthCheckNodePort = uint16(spec.HealthCheckNodePort)
	}
	if spec.SessionAffinity == corev1.ServiceAffinityClientIP {
		s.AffinityTimeout = defaultAffinity
		if c := spec.SessionAffinityConfig; c != nil && c.ClientIP != nil && c.ClientIP.TimeoutSeconds != nil {
			s.AffinityTimeout = time.Duration(*c.ClientIP.TimeoutSeconds) * time.Second
		}
	}
	s.Endpoints = endpoints(p, family, eps, here)
	return s
}

// reserved are those of a Service's addresses that came of a pool of this cluster. What others write may be addresses
// that machines have for other purposes too, such as the nodes' own.
func reserved(svc *corev1.Service, all []netip.Addr) (out []netip.Addr) {
	given := pool.ParseAllocations(svc.Annotations[pool.GivenKey])
	for _, a := range all {
		if slices.ContainsFunc(given, func(g pool.Allocation) bool { return g.Addr == a }) {
			out = append(out, a)
		}
	}
	return out
}

func protocol(p corev1.Protocol) dataplane.Protocol {
	switch p {
	case corev1.ProtocolUDP:
		return dataplane.UDP
	case corev1.ProtocolSCTP:
		return dataplane.SCTP
	}
	return dataplane.TCP
}

func addrs(list []string, f dataplane.Family) []netip.Addr {
	var out []netip.Addr
	for _, s := range list {
		if a, err := netip.ParseAddr(s); err == nil && dataplane.FamilyOf(a) == f {
			out = append(out, a.Unmap())
		}
	}
	return out
}

func sourceRanges(svc *corev1.Service, f dataplane.Family) []netip.Prefix {
	list := svc.Spec.LoadBalancerSourceRanges
	if len(list) == 0 {
		list = strings.Split(svc.Annotations[sourceRangesAnnotation], ",")
	}
	var out []netip.Prefix
	stated := false
	for _, s := range list {
		p, err := netip.ParsePrefix(strings.TrimSpace(s))
		if err != nil {
			continue
		}
		stated = true
		if p = p.Masked(); p.Addr().Is4In6() {
			p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
		}
		if dataplane.FamilyOf(p.Addr()) == f {
			out = append(out, p)
		}
	}
	if stated && len(out) == 0 { // ranges of the other family only: nobody of this one may come in
		zero := netip.IPv4Unspecified()
		if f == dataplane.IPv6 {
			zero = netip.IPv6Unspecified()
		}
		out = append(out, netip.PrefixFrom(zero, zero.BitLen()))
	}
	return out
}

// endpoint is an endpoint with what decides about topology.
type endpoint struct {
	dataplane.Endpoint
	hints *discoveryv1.EndpointHints
}

func endpoints(p *corev1.ServicePort, f dataplane.Family, eps []*discoveryv1.EndpointSlice, here place) []dataplane.Endpoint {
	var list []endpoint
	for _, slice := range eps {
		if slice.DeletionTimestamp != nil || foreign(slice.Labels) || slice.AddressType == discoveryv1.AddressTypeFQDN {
			continue
		}
		for i := range slice.Ports {
			sp := &slice.Ports[i]
			if sp.Port == nil || deref(sp.Name, "") != p.Name || protocol(deref(sp.Protocol, corev1.ProtocolTCP)) != protocol(p.Protocol) {
				continue
			}
			if *sp.Port < 1 || *sp.Port > math.MaxUint16 { // the API takes any number
				continue
			}
			list = slices.Grow(list, len(slice.Endpoints))
			for j := range slice.Endpoints {
				if e, ok := one(&slice.Endpoints[j], uint16(*sp.Port), f, here); ok {
					list = append(list, e)
				}
			}
		}
	}
	slices.SortFunc(list, func(a, b endpoint) int { return cmp.Or(a.Addr.Compare(b.Addr), b.rank()-a.rank()) })
	list = slices.CompactFunc(list, func(a, b endpoint) bool { return a.Addr == b.Addr })
	topology(list, here)
	out := make([]dataplane.Endpoint, len(list))
	for i := range list {
		out[i] = list[i].Endpoint
	}
	return out
}

func deref[T any](p *T, or T) T {
	if p == nil {
		return or
	}
	return *p
}

// rank decides among two slices' word on one address, while an endpoint moves between slices: the higher counts.
// Among equals a local one does, so that the result does not depend on the order of the slices.
func (e endpoint) rank() (r int) {
	if e.Local {
		r = 1
	}
	switch {
	case e.Ready:
		return r + 4
	case e.Serving:
		return r + 2
	}
	return r
}

func one(e *discoveryv1.Endpoint, port uint16, f dataplane.Family, here place) (endpoint, bool) {
	if len(e.Addresses) == 0 {
		return endpoint{}, false
	}
	a, err := netip.ParseAddr(e.Addresses[0]) // the others are not used, as the API says
	if err != nil || dataplane.FamilyOf(a) != f {
		return endpoint{}, false
	}
	ready := deref(e.Conditions.Ready, true)
	terminating := deref(e.Conditions.Terminating, false) // one that ends serves unless it says otherwise
	return endpoint{
		Endpoint: dataplane.Endpoint{
			Addr: netip.AddrPortFrom(a.Unmap(), port), Ready: ready,
			Serving: deref(e.Conditions.Serving, ready || terminating), Terminating: terminating,
			Local: here.node != "" && deref(e.NodeName, "") == here.node, Silent: here.silent[deref(e.NodeName, "")],
			Unplaced: deref(e.NodeName, "") == "",
		},
		hints: e.Hints,
	}, true
}

// topology marks the endpoints that their hints give to other places. Hints count only where every ready endpoint
// has them and at least one that answers is meant for here: node hints first, then zone hints.
func topology(list []endpoint, here place) {
	forNode := func(e endpoint) (hinted, match bool) {
		if e.hints == nil {
			return false, false
		}
		return len(e.hints.ForNodes) > 0, slices.ContainsFunc(e.hints.ForNodes, func(n discoveryv1.ForNode) bool { return n.Name == here.node })
	}
	forZone := func(e endpoint) (hinted, match bool) {
		if e.hints == nil {
			return false, false
		}
		return len(e.hints.ForZones) > 0, slices.ContainsFunc(e.hints.ForZones, func(z discoveryv1.ForZone) bool { return z.Name == here.zone })
	}
	if here.node != "" && apply(list, forNode) {
		return
	}
	if here.zone != "" {
		apply(list, forZone)
	}
}

func apply(list []endpoint, hint func(endpoint) (hinted, here bool)) bool {
	any := false
	for _, e := range list {
		if !e.Ready {
			continue
		}
		hinted, here := hint(e)
		if !hinted {
			return false
		}
		any = any || here && !e.Silent
	}
	if !any {
		return false
	}
	for i := range list {
		if hinted, here := hint(list[i]); hinted && !here {
			list[i].Elsewhere = true
		}
	}
	return true
}
