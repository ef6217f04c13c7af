package kube

import (
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/network-policy-api/apis/v1alpha2"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

// clusterScopeNamespace is the namespace of ClusterNetworkPolicies.
const clusterScopeNamespace = ""

var (
	tiers   = map[v1alpha2.Tier]netpolicy.Tier{v1alpha2.AdminTier: netpolicy.Admin, v1alpha2.BaselineTier: netpolicy.Baseline}
	actions = map[v1alpha2.ClusterNetworkPolicyRuleAction]netpolicy.Action{
		v1alpha2.ClusterNetworkPolicyRuleActionAccept: netpolicy.Accept,
		v1alpha2.ClusterNetworkPolicyRuleActionDeny:   netpolicy.Deny,
		v1alpha2.ClusterNetworkPolicyRuleActionPass:   netpolicy.Pass,
	}
)

// Flaws describes each part of a ClusterNetworkPolicy that cannot be enforced as written, and what happens instead.
func Flaws(u *unstructured.Unstructured) []string {
	_, flaws := translateClusterPolicy(u)
	return flaws
}

// translateClusterPolicy converts a ClusterNetworkPolicy. It validates every field, because the CRD may be third-party or
// newer than this program.
func translateClusterPolicy(u *unstructured.Unstructured) (p *policy, flaws []string) {
	p = &policy{name: u.GetName(), rules: &netpolicy.Policy{}, referencedAddressSets: map[string]*addressSetQuery{}}
	var o v1alpha2.ClusterNetworkPolicy
	err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &o)
	if err == nil {
		p.subject, err = translateClusterSelector(o.Spec.Subject.Namespaces, o.Spec.Subject.Pods)
	}
	tier, ok := tiers[o.Spec.Tier]
	if err == nil && !ok {
		err = fmt.Errorf("tier %q is neither Admin nor Baseline", o.Spec.Tier)
	}
	if err != nil {
		p.subject = selector{pods: labels.Nothing()}
		return p, []string{"the policy selects no pods: " + err.Error()}
	}
	p.rules.Tier, p.rules.Priority = tier, o.Spec.Priority
	add := func(to *[]netpolicy.Rule, direction string, spec v1alpha2.ClusterNetworkPolicyEgressRule, portOwners []selector) {
		r, err := p.translateClusterRule(spec, portOwners)
		if err != nil {
			r = failClosedRule(spec, err)
			flaws = append(flaws, fmt.Sprintf("%s rule %d %s", direction, len(*to)+1, r.Flaw))
		}
		*to = append(*to, r)
	}
	for _, r := range o.Spec.Ingress { // An egress rule can express everything that an ingress rule can.
		asEgress := v1alpha2.ClusterNetworkPolicyEgressRule{Name: r.Name, Action: r.Action, Protocols: r.Protocols}
		for _, peer := range r.From {
			asEgress.To = append(asEgress.To, v1alpha2.ClusterNetworkPolicyEgressPeer{Namespaces: peer.Namespaces, Pods: peer.Pods})
		}
		add(&p.rules.Ingress, "ingress", asEgress, []selector{p.subject})
	}
	for _, r := range o.Spec.Egress {
		add(&p.rules.Egress, "egress", r, nil)
	}
	return p, flaws
}

// failClosedRule returns the replacement for an unsupported rule, as the documentation of ClusterNetworkPolicyEgressPeer
// prescribes.
func failClosedRule(r v1alpha2.ClusterNetworkPolicyEgressRule, why error) netpolicy.Rule {
	if r.Action == v1alpha2.ClusterNetworkPolicyRuleActionAccept {
		return netpolicy.Rule{Name: r.Name, Flaw: "accepts nothing: " + why.Error()}
	}
	return netpolicy.Rule{Name: r.Name, Action: netpolicy.Deny, Anyone: true, AnyPort: true, Flaw: "denies everything: " + why.Error()}
}

// translateClusterRule converts one rule. portOwners selects the pods on which named ports are resolved; nil means the rule's
// peers.
func (p *policy) translateClusterRule(spec v1alpha2.ClusterNetworkPolicyEgressRule, portOwners []selector) (netpolicy.Rule, error) {
	action, ok := actions[spec.Action]
	r := netpolicy.Rule{Name: spec.Name, Action: action, AnyPort: len(spec.Protocols) == 0}
	if !ok {
		return r, fmt.Errorf("action %q is not Accept, Deny or Pass", spec.Action)
	}
	peers, blocks, err := translateClusterPeers(spec.To)
	if err != nil {
		return r, err
	}
	if r.Blocks = blocks; len(peers.selectors)+len(peers.nodeSelectors) > 0 {
		r.Peers = p.addSet(peers)
	}
	if len(blocks) > 0 { // A CIDR may contain any pod.
		portOwners = []selector{anyPod}
	} else if portOwners == nil {
		portOwners = peers.selectors
	}
	for _, proto := range spec.Protocols {
		if name := proto.DestinationNamedPort; name != "" {
			r.Named = append(r.Named, p.addSet(&addressSetQuery{selectors: portOwners, portName: name}))
			continue
		}
		ports, err := translateClusterPorts(proto)
		if err != nil {
			return r, err
		}
		r.Ports = append(r.Ports, ports)
	}
	return r, nil
}

func translateClusterPeers(peers []v1alpha2.ClusterNetworkPolicyEgressPeer) (f *addressSetQuery, blocks []netpolicy.Block, err error) {
	f = &addressSetQuery{}
	for _, peer := range peers {
		switch {
		case len(peer.DomainNames) > 0:
			return nil, nil, errors.New("domainNames are not enforced; write their addresses as networks")
		case len(peer.Networks) > 0:
			for _, n := range peer.Networks {
				cidr, err := prefixOf(string(n))
				if err != nil {
					return nil, nil, err
				}
				blocks = append(blocks, netpolicy.Block{CIDR: cidr})
			}
		case peer.Nodes != nil:
			s, err := metav1.LabelSelectorAsSelector(peer.Nodes)
			if err != nil {
				return nil, nil, err
			}
			f.nodeSelectors = append(f.nodeSelectors, s)
		default:
			s, err := translateClusterSelector(peer.Namespaces, peer.Pods)
			if err != nil {
				return nil, nil, err
			}
			f.selectors = append(f.selectors, s)
		}
	}
	return f, blocks, nil
}

func translateClusterSelector(namespaces *metav1.LabelSelector, pods *v1alpha2.NamespacedPod) (s selector, err error) {
	if namespaces != nil {
		pods = &v1alpha2.NamespacedPod{NamespaceSelector: *namespaces}
	}
	if pods == nil {
		return s, errors.New("it selects by a field that this release does not know")
	}
	if s.namespaces, err = metav1.LabelSelectorAsSelector(&pods.NamespaceSelector); err == nil {
		s.pods, err = metav1.LabelSelectorAsSelector(&pods.PodSelector)
	}
	return s, err
}

func translateClusterPorts(p v1alpha2.ClusterNetworkPolicyProtocol) (out netpolicy.Ports, err error) {
	var port *v1alpha2.Port
	switch {
	case p.TCP != nil:
		out.Protocol, port = netpolicy.TCP, p.TCP.DestinationPort
	case p.UDP != nil:
		out.Protocol, port = netpolicy.UDP, p.UDP.DestinationPort
	case p.SCTP != nil:
		out.Protocol, port = netpolicy.SCTP, p.SCTP.DestinationPort
	}
	if port == nil {
		return out, errors.New("it names a protocol in a way that this release does not know")
	}
	first, last := port.Number, port.Number
	if port.Range != nil {
		first, last = port.Range.Start, port.Range.End
	}
	if first < 1 || last < first || last > 65535 {
		return out, fmt.Errorf("ports %d to %d are not a valid range within 1 to 65535", first, last)
	}
	out.First, out.Last = uint16(first), uint16(last)
	return out, nil
}
