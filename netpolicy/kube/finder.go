package kube

import (
	"net/netip"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/netpolicy"
)

// finder finds the pods whose addresses are in a set: those that one of the selectors selects, and that have the port
// where one is named.
type finder struct {
	selectors []selector
	nodes     []labels.Selector // whose addresses are in it too
	protocol  uint8             // of a named port; 0: any
	port      string
}

// name is the same for finders that find the same.
func (f *finder) name() string {
	keys := make([]string, len(f.selectors))
	for i, s := range f.selectors {
		keys[i] = s.key()
	}
	for _, s := range f.nodes {
		keys = append(keys, "nodes: "+spell(s))
	}
	slices.Sort(keys)
	of := "pods " + strings.Join(slices.Compact(keys), " or ")
	if f.port == "" {
		return of
	}
	return "port " + f.port + "/" + netpolicy.ProtocolName(f.protocol) + " of " + of
}

// selector selects pods.
type selector struct {
	namespace  string          // the only one, if namespaces is nil
	namespaces labels.Selector // by their labels
	pods       labels.Selector
}

// anyPod selects all pods of the cluster.
var anyPod = selector{namespaces: labels.Everything(), pods: labels.Everything()}

// looksInto says whether pods of a namespace may be selected.
func (s selector) looksInto(namespace string, nsLabels labels.Set) bool {
	if s.namespaces == nil {
		return s.namespace == namespace
	}
	return s.namespaces.Matches(nsLabels)
}

func (s selector) selects(p *pod, nsLabels labels.Set) bool {
	return s.looksInto(p.namespace, nsLabels) && s.pods.Matches(p.labels)
}

func (s selector) key() string {
	if s.namespaces == nil {
		return "in " + s.namespace + ": " + spell(s.pods)
	}
	return "where " + spell(s.namespaces) + ": " + spell(s.pods)
}

// spell tells the selector that selects nothing from the one that selects all: both are "" to String.
func spell(s labels.Selector) string {
	if _, selectable := s.Requirements(); !selectable {
		return "nothing"
	}
	return s.String()
}

// members are what a pod adds to a set.
func (f *finder) members(p *pod, namespace labels.Set) (out []netpolicy.Member) {
	if p == nil || len(p.addrs) == 0 || f.port != "" && len(p.ports[f.port]) == 0 {
		return nil
	}
	if !slices.ContainsFunc(f.selectors, func(s selector) bool { return s.selects(p, namespace) }) {
		return nil
	}
	for _, a := range p.addrs {
		if f.port == "" {
			out = append(out, netpolicy.Member{Addr: a})
			continue
		}
		for _, port := range p.ports[f.port] {
			if f.protocol == 0 || port.Protocol == f.protocol {
				out = append(out, netpolicy.Member{Addr: a, Protocol: port.Protocol, Port: port.First})
			}
		}
	}
	return out
}

// addresses are what a node adds to a set.
func (f *finder) addresses(n *v1.Node) (out []netpolicy.Member) {
	if n == nil || !slices.ContainsFunc(f.nodes, func(s labels.Selector) bool { return s.Matches(labels.Set(n.Labels)) }) {
		return nil
	}
	for _, at := range n.Status.Addresses {
		if a, err := netip.ParseAddr(at.Address); err == nil { // others are names
			out = append(out, netpolicy.Member{Addr: a.Unmap().WithZone("")})
		}
	}
	return out
}
