package loadbalancer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/pool"
)

// readService converts a Service to the planner's type, or returns nil if this controller does not manage it.
// unconfirmed lists the addresses of a write whose outcome is unknown.
func readService(o *corev1.Service, unconfirmed []pool.Allocation, pools []*addressPool) *service {
	if o.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	s := &service{uid: string(o.UID), namespace: o.Namespace, name: o.Name, created: o.CreationTimestamp.Time,
		requestedPool: strings.TrimSpace(o.Annotations[pool.PoolKey]), shareKey: strings.TrimSpace(o.Annotations[pool.ShareKey])}
	if o.Spec.LoadBalancerClass != nil {
		s.class = *o.Spec.LoadBalancerClass
	}
	ofClass := slices.DeleteFunc(slices.Clone(pools), func(p *addressPool) bool { return p.class != s.class })
	annotated := pool.ParseAllocations(o.Annotations[pool.GivenKey])
	var foreign bool
	for _, in := range o.Status.LoadBalancer.Ingress {
		a, err := netip.ParseAddr(in.IP)
		if err != nil { // a hostname, which cannot come from a pool
			foreign = true
			continue
		}
		a = a.Unmap()
		if i := slices.IndexFunc(annotated, func(g pool.Allocation) bool { return g.Addr == a }); i >= 0 {
			s.assignedAddrs = append(s.assignedAddrs, annotated[i])
			continue
		}
		// An address in one of our pools is ours even without the annotation, which is lost when a client replaces the
		// Service.
		i := slices.IndexFunc(ofClass, func(p *addressPool) bool { return p.contains(a) })
		if i < 0 {
			foreign = true
			continue
		}
		s.assignedAddrs = append(s.assignedAddrs, ofClass[i].allocationForAddr(a))
	}
	if foreign || len(s.assignedAddrs) == 0 && len(ofClass) == 0 {
		return nil
	}
	s.unconfirmedAddrs = unconfirmed
	if len(s.assignedAddrs) == 0 {
		s.previousAddrs = annotated
	}
	s.grantedSharingDigest, s.lostSharedAddrs = recordedSharingDigest(o), parseLostSharedAddrs(o)
	for _, f := range o.Spec.IPFamilies {
		s.ipFamilies = append(s.ipFamilies, map[corev1.IPFamily]int{corev1.IPv4Protocol: 32, corev1.IPv6Protocol: 128}[f])
	}
	if len(s.ipFamilies) == 0 {
		s.ipFamilies = []int{32}
	}
	s.preferDualStack = o.Spec.IPFamilyPolicy != nil && *o.Spec.IPFamilyPolicy == corev1.IPFamilyPolicyPreferDualStack
	requested := o.Annotations[pool.AddressesKey]
	if strings.TrimSpace(requested) == "" {
		requested = o.Spec.LoadBalancerIP
	}
	for item := range strings.SplitSeq(requested, ",") {
		item = strings.TrimSpace(item)
		switch a, err := netip.ParseAddr(item); {
		case item == "":
		case err != nil || a.Zone() != "":
			s.invalidRequestReason = fmt.Sprintf("the requested address %q is not a valid IP address: fix spec.loadBalancerIP or annotation %s", item, pool.AddressesKey)
		case !slices.Contains(s.ipFamilies, a.Unmap().BitLen()) && !s.preferDualStack:
			s.invalidRequestReason = fmt.Sprintf("the requested address %s is not in an IP family of the Service: check spec.ipFamilies", a)
		default:
			s.requestedAddrs = append(s.requestedAddrs, a.Unmap())
		}
	}
	for _, p := range o.Spec.Ports {
		s.ports = append(s.ports, port{string(p.Protocol), p.Port})
	}
	if o.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		s.endpointsKey = o.Namespace + "/" + labels.Set(o.Spec.Selector).String()
		if len(o.Spec.Selector) == 0 {
			s.endpointsKey += o.Name // without a selector, the endpoints are managed manually
		}
	}
	return s
}
