package kube

import (
	"cmp"
	"net/netip"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/kube/staticpod"
)

// pod is a pod that policies apply to.
type pod struct {
	*podtable.Row

	cachedStateEntry *netpolicy.Pod // the entry sent to the pod's node; nil if it must be recomputed
	policies         []*policy      // the policies listed in cachedStateEntry
}

// isSubjectToPolicies is false for a pod that uses hostNetwork, is unscheduled or has terminated.
func isSubjectToPolicies(row *podtable.Row) bool {
	return !row.Template.Spec.HostNetwork && row.NodeName != "" && !row.Terminal()
}

// uidOnNode returns the UID by which the node knows the pod. For a static pod, that is not the mirror pod's.
func (p *pod) uidOnNode() string {
	if uid := p.Annotations[v1.MirrorPodAnnotationKey]; staticpod.Is(uid, p.Namespace, p.Name) {
		return uid
	}
	return string(p.UID)
}

// addrs iterates over the pod's valid addresses.
func (p *pod) addrs(yield func(netip.Addr) bool) {
	for _, ip := range p.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil && !yield(a.Unmap()) {
			return
		}
	}
}

// portsNamed returns the ports of that name in the pod's containers and sidecars.
func (p *pod) portsNamed(name string) (ports []v1.ContainerPort) {
	collect := func(c *v1.Container) {
		for _, port := range c.Ports {
			if port.Name == name {
				ports = append(ports, port)
			}
		}
	}
	spec := &p.Template.Spec
	for i := range spec.Containers {
		collect(&spec.Containers[i])
	}
	for i := range spec.InitContainers {
		if c := &spec.InitContainers[i]; c.RestartPolicy != nil && *c.RestartPolicy == v1.ContainerRestartPolicyAlways {
			collect(c)
		}
	}
	return ports
}

// matchPolicies rebuilds the pod's record from the policies that select it.
func (p *pod) matchPolicies(nsLabels labels.Set, among ...map[string]*policy) {
	p.cachedStateEntry, p.policies = &netpolicy.Pod{Name: p.Namespace + "/" + p.Name, Addrs: slices.Collect(p.addrs)}, nil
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
