package loadbalancer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/announce/pool"
)

// read turns a Service into what is planned; nil: it is none of ours. tried is what may have been written for it.
func read(o *corev1.Service, tried []pool.Given, pools []*addressPool) *service {
	if o.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	s := &service{uid: string(o.UID), namespace: o.Namespace, name: o.Name, created: o.CreationTimestamp.Time,
		pool: strings.TrimSpace(o.Annotations[pool.PoolKey]), share: strings.TrimSpace(o.Annotations[pool.ShareKey])}
	if o.Spec.LoadBalancerClass != nil {
		s.class = *o.Spec.LoadBalancerClass
	}
	ofClass := slices.DeleteFunc(slices.Clone(pools), func(p *addressPool) bool { return p.class != s.class })
	marks := pool.ReadGiven(o.Annotations[pool.GivenKey])
	var foreign bool
	for _, in := range o.Status.LoadBalancer.Ingress {
		a, err := netip.ParseAddr(in.IP)
		if err != nil { // a name, which no pool has
			foreign = true
			continue
		}
		a = a.Unmap()
		if i := slices.IndexFunc(marks, func(g pool.Given) bool { return g.Addr == a }); i >= 0 {
			s.has = append(s.has, marks[i])
			continue
		}
		// Without a mark it is ours if it is in a pool of ours: whoever replaced the Service dropped the annotation.
		i := slices.IndexFunc(ofClass, func(p *addressPool) bool { return p.has(a) })
		if i < 0 {
			foreign = true
			continue
		}
		s.has = append(s.has, ofClass[i].give(a))
	}
	if foreign || len(s.has) == 0 && len(ofClass) == 0 {
		return nil
	}
	s.tried = tried
	s.granted, s.displaced = grantedTerms(o), displacedFrom(o)
	for _, f := range o.Spec.IPFamilies {
		s.families = append(s.families, map[corev1.IPFamily]int{corev1.IPv4Protocol: 32, corev1.IPv6Protocol: 128}[f])
	}
	if len(s.families) == 0 {
		s.families = []int{32}
	}
	s.lenient = o.Spec.IPFamilyPolicy != nil && *o.Spec.IPFamilyPolicy == corev1.IPFamilyPolicyPreferDualStack
	asked := o.Annotations[pool.AddressesKey]
	if strings.TrimSpace(asked) == "" {
		asked = o.Spec.LoadBalancerIP
	}
	for item := range strings.SplitSeq(asked, ",") {
		item = strings.TrimSpace(item)
		switch a, err := netip.ParseAddr(item); {
		case item == "":
		case err != nil || a.Zone() != "":
			s.unclear = fmt.Sprintf("%q, which it asks for, is no address: mend spec.loadBalancerIP or annotation %s", item, pool.AddressesKey)
		case !slices.Contains(s.families, a.Unmap().BitLen()) && !s.lenient:
			s.unclear = fmt.Sprintf("%s, which it asks for, is of a family that the Service has not: see to spec.ipFamilies", a)
		default:
			s.asked = append(s.asked, a.Unmap())
		}
	}
	for _, p := range o.Spec.Ports {
		s.ports = append(s.ports, port{string(p.Protocol), p.Port})
	}
	if o.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		s.endpoints = o.Namespace + "/" + labels.Set(o.Spec.Selector).String()
		if len(o.Spec.Selector) == 0 {
			s.endpoints += o.Name // its endpoints are written by hand
		}
	}
	return s
}
