package autoscaler

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// announcerGroup is a set of nodes of which one must stay on, or a load balancer becomes unreachable.
type announcerGroup struct {
	task  string // what the nodes can do
	nodes []string
	// serving are those of the nodes that have reported that they handle Services. Only they can replace another.
	serving []string
}

// announcedAddresses returns the load balancer addresses that are announced on L2, and whether any is announced by BGP.
func announcedAddresses(services []*corev1.Service) (onL2 []netip.Addr, usesBGP bool) {
	for _, service := range services {
		if service.Spec.Type != corev1.ServiceTypeLoadBalancer {
			continue
		}
		for _, allocation := range pool.ParseAllocations(service.Annotations[pool.GivenKey]) {
			usesBGP = usesBGP || allocation.Way.Routed()
			if allocation.Way.OnSegment() {
				onL2 = append(onL2, allocation.Addr)
			}
		}
	}
	slices.SortFunc(onL2, netip.Addr.Compare)
	return onL2, usesBGP
}

// announcerGroups returns a group for each address and for each BGPPeer.
func announcerGroups(nodes []*corev1.Node, addresses []netip.Addr, bgpPeers []unstructured.Unstructured) (groups []announcerGroup) {
	if len(addresses)+len(bgpPeers) == 0 {
		return nil
	}
	eligible := map[*corev1.Node]*pool.NodeReport{}
	for _, node := range nodes {
		if kubenode.IsReady(node) && !labels.Set(node.Labels).Has(corev1.LabelNodeExcludeBalancers) {
			eligible[node] = pool.ReadNodeReport(node.Annotations[pool.NodeReportKey], node.Status.DeclaredFeatures, node.Status.NodeInfo.BootID)
		}
	}
	add := func(task string, capable func(*corev1.Node) bool) {
		group := announcerGroup{task: task}
		for node, report := range eligible {
			if capable(node) {
				group.nodes = append(group.nodes, node.Name)
				if report != nil && report.Serving {
					group.serving = append(group.serving, node.Name)
				}
			}
		}
		groups = append(groups, group)
	}
	for _, address := range addresses {
		add("announce "+address.String(), func(node *corev1.Node) bool { return eligible[node] == nil || eligible[node].Reaches(address) })
	}
	for _, peer := range bgpPeers {
		selector := bgpNodeSelector(peer)
		add("advertise routes to the BGPPeer "+peer.GetName(), func(node *corev1.Node) bool { return selector.Matches(labels.Set(node.Labels)) })
	}
	return groups
}

// bgpNodeSelector selects no node if the BGPPeer is invalid, as the nodes themselves do.
func bgpNodeSelector(peer unstructured.Unstructured) labels.Selector {
	var parsed struct {
		Spec struct {
			NodeSelector metav1.LabelSelector `json:"nodeSelector"`
		} `json:"spec"`
	}
	if apiruntime.DefaultUnstructuredConverter.FromUnstructured(peer.Object, &parsed) == nil {
		if selector, err := metav1.LabelSelectorAsSelector(&parsed.Spec.NodeSelector); err == nil {
			return selector
		}
	}
	return labels.Nothing()
}

// announcerBlocker keeps the last node of each group on. Hosts that the plan removes are cordoned in the simulation.
func (p *planner) announcerBlocker(name string) string {
	canTakeOver := func(other string) bool {
		node := p.cluster.Node(other)
		return other != name && node != nil && !node.Spec.Unschedulable
	}
	for _, group := range p.announcers {
		if !slices.ContainsFunc(group.serving, canTakeOver) && slices.Contains(group.nodes, name) {
			return "no remaining node could " + group.task
		}
	}
	return ""
}
