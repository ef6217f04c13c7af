package kube

import (
	"net/netip"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// addressSetQuery defines an address set: the pods that match one of the selectors and, if portName is set,
// have that named port.
type addressSetQuery struct {
	selectors     []selector
	nodeSelectors []labels.Selector // selects nodes whose addresses are also members
	protocol      uint8             // protocol of the named port; 0 matches any
	portName      string
}

// name returns a canonical name, so that equivalent queries share a set.
func (f *addressSetQuery) name() string {
	keys := make([]string, len(f.selectors))
	for i, s := range f.selectors {
		keys[i] = s.key()
	}
	for _, s := range f.nodeSelectors {
		keys = append(keys, "nodes: "+selectorString(s))
	}
	slices.Sort(keys)
	of := "pods " + strings.Join(slices.Compact(keys), " or ")
	if f.portName == "" {
		return of
	}
	return "port " + f.portName + "/" + netpolicy.ProtocolName(f.protocol) + " of " + of
}

// selector selects pods.
type selector struct {
	namespace  string          // the only namespace to match if namespaces is nil
	namespaces labels.Selector // matches namespace labels
	pods       labels.Selector
}

// anyPod selects all pods of the cluster.
var anyPod = selector{namespaces: labels.Everything(), pods: labels.Everything()}

// matchesNamespace reports whether the selector can match pods of a namespace.
func (s selector) matchesNamespace(namespace string, nsLabels labels.Set) bool {
	if s.namespaces == nil {
		return s.namespace == namespace
	}
	return s.namespaces.Matches(nsLabels)
}

func (s selector) selects(p *pod, nsLabels labels.Set) bool {
	return s.matchesNamespace(p.Namespace, nsLabels) && s.pods.Matches(labels.Set(p.Labels))
}

func (s selector) key() string {
	if s.namespaces == nil {
		return "in " + s.namespace + ": " + selectorString(s.pods)
	}
	return "where " + selectorString(s.namespaces) + ": " + selectorString(s.pods)
}

// selectorString distinguishes labels.Nothing from labels.Everything, for both of which String returns "".
func selectorString(s labels.Selector) string {
	if _, selectable := s.Requirements(); !selectable {
		return "nothing"
	}
	return s.String()
}

// podMembers returns the members that a pod contributes to the set.
func (f *addressSetQuery) podMembers(p *pod, namespace labels.Set) (out []netpolicy.Member) {
	if p == nil || len(p.PodIPs) == 0 {
		return nil
	}
	if !slices.ContainsFunc(f.selectors, func(s selector) bool { return s.selects(p, namespace) }) {
		return nil
	}
	for a := range p.addrs {
		if f.portName == "" {
			out = append(out, netpolicy.Member{Addr: a})
			continue
		}
		for _, port := range p.portsNamed(f.portName) {
			if protocol := protocolNumber(port.Protocol); f.protocol == 0 || protocol == f.protocol {
				out = append(out, netpolicy.Member{Addr: a, Protocol: protocol, Port: uint16(port.ContainerPort)})
			}
		}
	}
	return out
}

// nodeMembers returns the members that a node contributes to the set.
func (f *addressSetQuery) nodeMembers(n *v1.Node) (out []netpolicy.Member) {
	if n == nil || !slices.ContainsFunc(f.nodeSelectors, func(s labels.Selector) bool { return s.Matches(labels.Set(n.Labels)) }) {
		return nil
	}
	for _, at := range n.Status.Addresses {
		if a, err := netip.ParseAddr(at.Address); err == nil { // Skip host names.
			out = append(out, netpolicy.Member{Addr: a.Unmap().WithZone("")})
		}
	}
	return out
}
