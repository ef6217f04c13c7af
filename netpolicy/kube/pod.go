package kube

import (
	"cmp"
	"net/netip"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/internal/kube/staticpod"
	"github.com/tripod-cluster/tripod/netpolicy"
)

// pod holds the fields of a Pod that policies depend on.
type pod struct {
	uid, namespace, name, node string
	labels                     labels.Set
	addrs                      []netip.Addr
	namedPorts                 []namedPort

	cachedStateEntry *netpolicy.Pod // the entry sent to the pod's node; nil if it must be recomputed
	policies         []*policy      // the policies listed in cachedStateEntry
}

type namedPort struct {
	name     string
	protocol uint8
	number   uint16
}

// convertPod converts a Pod. It returns nil if policies do not apply: the pod uses hostNetwork, is unscheduled or has
// terminated.
func convertPod(o *v1.Pod) *pod {
	if o.Spec.HostNetwork || o.Spec.NodeName == "" || o.Status.Phase == v1.PodSucceeded || o.Status.Phase == v1.PodFailed {
		return nil
	}
	p := &pod{uid: string(o.UID), namespace: o.Namespace, name: o.Name, node: o.Spec.NodeName, labels: o.Labels}
	if uid := o.Annotations[v1.MirrorPodAnnotationKey]; staticpod.Is(uid, o.Namespace, o.Name) {
		p.uid = uid // The node knows a static pod by this UID, not by the mirror pod's.
	}
	for _, ip := range o.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			p.addrs = append(p.addrs, a.Unmap())
		}
	}
	addNamedPorts := func(c *v1.Container) {
		for _, port := range c.Ports {
			if port.Name != "" {
				p.namedPorts = append(p.namedPorts, namedPort{port.Name, protocolNumber(port.Protocol), uint16(port.ContainerPort)})
			}
		}
	}
	for i := range o.Spec.Containers {
		addNamedPorts(&o.Spec.Containers[i])
	}
	for i := range o.Spec.InitContainers {
		if c := &o.Spec.InitContainers[i]; c.RestartPolicy != nil && *c.RestartPolicy == v1.ContainerRestartPolicyAlways {
			addNamedPorts(c)
		}
	}
	return p
}

// matchPolicies rebuilds the pod's record from the policies that select it.
func (p *pod) matchPolicies(nsLabels labels.Set, among ...map[string]*policy) {
	p.cachedStateEntry, p.policies = &netpolicy.Pod{Name: p.namespace + "/" + p.name, Addrs: p.addrs}, nil
	for _, policies := range among {
		for _, pol := range policies {
			if pol.subject.selects(p, nsLabels) {
				p.policies = append(p.policies, pol)
			}
		}
	}
	slices.SortFunc(p.policies, func(a, b *policy) int {
		return cmp.Or(cmp.Compare(a.rules.Tier, b.rules.Tier), cmp.Compare(a.rules.Priority, b.rules.Priority), cmp.Compare(a.name, b.name))
	})
	for _, pol := range p.policies {
		if pol.namespace == clusterScopeNamespace {
			p.cachedStateEntry.Cluster = append(p.cachedStateEntry.Cluster, pol.name)
		}
		if pol.isolatesIngress {
			p.cachedStateEntry.Ingress = append(p.cachedStateEntry.Ingress, pol.name)
		}
		if pol.isolatesEgress {
			p.cachedStateEntry.Egress = append(p.cachedStateEntry.Egress, pol.name)
		}
	}
}
