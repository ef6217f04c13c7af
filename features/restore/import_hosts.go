package restore

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// readNodes reads the names of this cluster's nodes, and the addresses that both clusters give to pods.
func (p *importPlanner) readNodes(ctx context.Context) error {
	p.nodes = map[string]bool{}
	err := forEachObject(ctx, p.target.core("nodes", ""), func(node *object) error {
		p.nodes[node.GetName()], p.podRanges = true, append(p.podRanges, podRangesOf(node)...)
		return nil
	})
	if err != nil {
		return fmt.Errorf("list the Nodes: %w", err)
	}
	for _, node := range p.old.ofKind(kindNode) {
		p.oldPodRanges = append(p.oldPodRanges, podRangesOf(node)...)
	}
	for _, pod := range p.old.ofKind(kindPod) { // Some CNI plugins ignore the ranges of the Nodes.
		address, err := netip.ParseAddr(text(pod, "status", "podIP"))
		if err != nil { // The pod has no address.
			continue
		}
		isKnown := func(r netip.Prefix) bool { return r.Contains(address) }
		if field(pod, "spec", "hostNetwork") != true && !slices.ContainsFunc(p.oldPodRanges, isKnown) {
			p.oldPodRanges = append(p.oldPodRanges, netip.PrefixFrom(address, address.BitLen()))
		}
	}
	return nil
}

func podRangesOf(node *object) (ranges []netip.Prefix) {
	for _, cidr := range append(texts(node, "spec", "podCIDRs"), text(node, "spec", "podCIDR")) {
		if prefix, err := netip.ParsePrefix(cidr); err == nil {
			ranges = append(ranges, prefix)
		}
	}
	return slices.Compact(ranges)
}

// checkPodRanges warns of a rule whose range has pods in the old cluster, but not all of this cluster's. The range is not
// replaced, because the next `helm upgrade` would undo that, and because it may stand for more than the pods.
func (p *importPlanner) checkPodRanges(s *Step) {
	if !strings.HasSuffix(s.saved.GetKind(), "NetworkPolicy") && s.Kind != kindService {
		return
	}
	var outdated []string
	walkStrings(field(s.saved, "spec"), func(_, value string) {
		block, err := netip.ParsePrefix(value)
		if err != nil || block.Bits() == 0 || !slices.ContainsFunc(p.oldPodRanges, block.Overlaps) {
			return
		}
		isOutside := func(r netip.Prefix) bool {
			return r.Addr().Is4() == block.Addr().Is4() && (r.Bits() < block.Bits() || !block.Contains(r.Addr()))
		}
		if len(p.podRanges) == 0 || slices.ContainsFunc(p.podRanges, isOutside) {
			outdated = append(outdated, value)
		}
	})
	slices.Sort(outdated)
	for _, block := range outdated {
		s.warn("its range %s has the old cluster's pods: add this cluster's pod range, which `controld networks` shows", block)
	}
}

// convertHostName handles a workload that names a host which has not joined. Kubernetes deletes a pod that is bound to a
// missing node, so a pod gets an affinity instead, and waits.
func (p *importPlanner) convertHostName(s *Step) {
	pod := podTemplate(s.saved)
	if host := text(pod, "spec", "nodeSelector", corev1.LabelHostname); host != "" && !p.nodes[host] {
		s.Note = appendClause(s.Note, "it runs only on host "+host+", which has not joined")
	}
	host := text(pod, "spec", "nodeName")
	if host == "" || p.nodes[host] || s.Kind == kindPod && !hasNodeNameFromUser(pod) || hasFinished(s.saved) {
		return
	}
	if s.Kind != kindPod {
		s.warn("its pods run only on host %s, which has not joined: join it under that name, or change spec.nodeName in the template", host)
		return
	}
	delete(section(pod, "spec"), "nodeName")
	onHost := map[string]any{"key": metav1.ObjectNameField, "operator": string(corev1.NodeSelectorOpIn), "values": []any{host}}
	terms := []any{map[string]any{"matchFields": []any{onHost}}}
	path := []string{"spec", "affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution", "nodeSelectorTerms"}
	_ = unstructured.SetNestedSlice(pod.Object, terms, path...) // The parents are maps in every pod.
	s.warn("its host %s has not joined, so it gets a node affinity in place of spec.nodeName, and stays Pending until then", host)
}
