package kube

import (
	"cmp"
	"net/netip"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/internal/staticpod"
	"github.com/tripod-cluster/tripod/netpolicy"
)

// pod is what matters of a Pod.
type pod struct {
	uid, namespace, name, node string
	labels                     labels.Set
	addrs                      []netip.Addr
	ports                      map[string][]netpolicy.Ports // by name

	record   *netpolicy.Pod // what its node is told; nil: to be made anew
	policies []*policy      // that record names
}

// podOf is nil for a pod that policies are not about: on its host's network, without a node, or ended.
func podOf(o *v1.Pod) *pod {
	if o.Spec.HostNetwork || o.Spec.NodeName == "" || o.Status.Phase == v1.PodSucceeded || o.Status.Phase == v1.PodFailed {
		return nil
	}
	p := &pod{uid: string(o.UID), namespace: o.Namespace, name: o.Name, node: o.Spec.NodeName, labels: o.Labels}
	if uid := o.Annotations[v1.MirrorPodAnnotationKey]; staticpod.Is(uid, o.Namespace, o.Name) {
		p.uid = uid // by which its node knows it
	}
	for _, ip := range o.Status.PodIPs {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			p.addrs = append(p.addrs, a.Unmap())
		}
	}
	named := func(c *v1.Container) {
		for _, port := range c.Ports {
			if port.Name != "" {
				if p.ports == nil {
					p.ports = map[string][]netpolicy.Ports{}
				}
				n := uint16(port.ContainerPort)
				p.ports[port.Name] = append(p.ports[port.Name], netpolicy.Ports{Protocol: protocolNumber(port.Protocol), First: n, Last: n})
			}
		}
	}
	for i := range o.Spec.Containers {
		named(&o.Spec.Containers[i])
	}
	for i := range o.Spec.InitContainers {
		if c := &o.Spec.InitContainers[i]; c.RestartPolicy != nil && *c.RestartPolicy == v1.ContainerRestartPolicyAlways {
			named(c)
		}
	}
	return p
}

// judge finds which of these policies are about the pod.
func (p *pod) judge(nsLabels labels.Set, among ...map[string]*policy) {
	p.record, p.policies = &netpolicy.Pod{Name: p.namespace + "/" + p.name, Addrs: p.addrs}, nil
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
		if pol.namespace == clusterWide {
			p.record.Cluster = append(p.record.Cluster, pol.name)
		}
		if pol.ingress {
			p.record.Ingress = append(p.record.Ingress, pol.name)
		}
		if pol.egress {
			p.record.Egress = append(p.record.Egress, pol.name)
		}
	}
}
