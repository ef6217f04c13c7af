package kube

import (
	"fmt"
	"net/netip"
	"slices"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	netutils "k8s.io/utils/net"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// policy is a parsed NetworkPolicy or ClusterNetworkPolicy.
type policy struct {
	name, namespace                 string // name is its key in a State
	subject                         selector
	isolatesIngress, isolatesEgress bool // the directions in which it isolates pods
	rules                           *netpolicy.Policy
	referencedAddressSets           map[string]*addressSetQuery // the sets that its rules refer to
}

// translateNetworkPolicy converts a NetworkPolicy. Invalid parts, which the API server normally rejects, allow nothing.
func translateNetworkPolicy(np *networkingv1.NetworkPolicy) *policy {
	p := &policy{name: np.Namespace + "/" + np.Name, namespace: np.Namespace, subject: selector{namespace: np.Namespace, pods: translateLabelSelector(&np.Spec.PodSelector)}, rules: &netpolicy.Policy{}, referencedAddressSets: map[string]*addressSetQuery{}}
	p.isolatesIngress = len(np.Spec.PolicyTypes) == 0 || slices.Contains(np.Spec.PolicyTypes, networkingv1.PolicyTypeIngress)
	p.isolatesEgress = len(np.Spec.PolicyTypes) == 0 && len(np.Spec.Egress) > 0 || slices.Contains(np.Spec.PolicyTypes, networkingv1.PolicyTypeEgress)
	if p.isolatesIngress {
		for _, r := range np.Spec.Ingress {
			p.rules.Ingress = append(p.rules.Ingress, p.translateRule(r.From, r.Ports, []selector{p.subject}))
		}
	}
	if p.isolatesEgress {
		for _, r := range np.Spec.Egress {
			p.rules.Egress = append(p.rules.Egress, p.translateRule(r.To, r.Ports, nil))
		}
	}
	return p
}

// translateRule converts one rule. portOwners selects the pods on which named ports are resolved; nil means the rule's peers.
func (p *policy) translateRule(peers []networkingv1.NetworkPolicyPeer, ports []networkingv1.NetworkPolicyPort, portOwners []selector) netpolicy.Rule {
	r := netpolicy.Rule{Anyone: len(peers) == 0, AnyPort: len(ports) == 0}
	var found []selector
	for _, peer := range peers {
		if b := peer.IPBlock; b != nil {
			if block, err := translateIPBlock(b); err == nil {
				r.Blocks = append(r.Blocks, block)
			}
			continue
		}
		s := selector{namespace: p.namespace, pods: labels.Everything()}
		if peer.NamespaceSelector != nil {
			s.namespaces = translateLabelSelector(peer.NamespaceSelector)
		}
		if peer.PodSelector != nil {
			s.pods = translateLabelSelector(peer.PodSelector)
		}
		found = append(found, s)
	}
	if len(found) > 0 {
		r.Peers = p.addSet(&addressSetQuery{selectors: found})
	}
	if portOwners == nil && len(r.Blocks) == 0 { // An ipBlock may contain any pod.
		portOwners = found
	}
	if portOwners == nil {
		portOwners = []selector{anyPod}
	}
	for _, port := range ports {
		proto := protocolOf(port.Protocol)
		switch {
		case port.Port == nil:
			r.Ports = append(r.Ports, netpolicy.Ports{Protocol: proto})
		case port.Port.StrVal != "":
			r.Named = append(r.Named, p.addSet(&addressSetQuery{selectors: portOwners, protocol: proto, portName: port.Port.StrVal}))
		default:
			first := uint16(port.Port.IntVal)
			last := first
			if port.EndPort != nil {
				last = uint16(*port.EndPort)
			}
			r.Ports = append(r.Ports, netpolicy.Ports{Protocol: proto, First: first, Last: last})
		}
	}
	return r
}

// addSet records that a rule needs a set, and returns the set's name.
func (p *policy) addSet(f *addressSetQuery) string {
	name := f.name()
	p.referencedAddressSets[name] = f
	return name
}

func translateLabelSelector(s *metav1.LabelSelector) labels.Selector {
	out, err := metav1.LabelSelectorAsSelector(s)
	if err != nil {
		return labels.Nothing()
	}
	return out
}

func translateIPBlock(b *networkingv1.IPBlock) (out netpolicy.Block, err error) {
	if out.CIDR, err = prefixOf(b.CIDR); err != nil {
		return out, fmt.Errorf("block %q: %w", b.CIDR, err)
	}
	for _, e := range b.Except {
		p, err := prefixOf(e)
		if err != nil {
			return out, fmt.Errorf("exception %q of block %s: %w", e, b.CIDR, err)
		}
		out.Except = append(out.Except, p)
	}
	return out, nil
}

// prefixOf parses a CIDR as leniently as API validation does. Policies from before strict validation may have leading
// zeros or IPv4-mapped IPv6 addresses.
func prefixOf(s string) (netip.Prefix, error) {
	_, n, err := netutils.ParseCIDRSloppy(s)
	if err != nil {
		return netip.Prefix{}, err
	}
	a, _ := netip.AddrFromSlice(n.IP)
	ones, size := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), ones-size+a.Unmap().BitLen()), nil
}

func protocolOf(p *v1.Protocol) uint8 {
	if p == nil {
		return netpolicy.TCP
	}
	return protocolNumber(*p)
}

func protocolNumber(p v1.Protocol) uint8 {
	switch p {
	case v1.ProtocolUDP:
		return netpolicy.UDP
	case v1.ProtocolSCTP:
		return netpolicy.SCTP
	}
	return netpolicy.TCP
}
