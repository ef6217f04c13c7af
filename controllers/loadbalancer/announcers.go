package loadbalancer

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

// nodeState is a Node with its parsed report, which is nil if its noded publishes none.
type nodeState struct {
	*corev1.Node
	report *pool.NodeReport
}

// nodeReportCache caches the parsed reports between reconciliations, keyed by the informer's Node object.
type nodeReportCache struct {
	reports map[*corev1.Node]*pool.NodeReport
}

// update returns the states of the nodes, in the order of their names.
func (c *nodeReportCache) update(nodes []*corev1.Node) []nodeState {
	out, reports := make([]nodeState, len(nodes)), make(map[*corev1.Node]*pool.NodeReport, len(nodes))
	for i, n := range nodes {
		report, ok := c.reports[n]
		if !ok {
			report = pool.ReadNodeReport(n.Annotations[pool.NodeReportKey], n.Status.DeclaredFeatures, n.Status.NodeInfo.BootID)
		}
		out[i], reports[n] = nodeState{n, report}, report
	}
	c.reports = reports
	slices.SortFunc(out, func(a, b nodeState) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// nodeChanged reports whether an update changed anything that the controller reads of a Node.
func nodeChanged(a, b *corev1.Node) bool {
	return !slices.Equal(a.Status.Addresses, b.Status.Addresses) || !maps.Equal(a.Labels, b.Labels) ||
		kubenode.IsReady(a) != kubenode.IsReady(b) || len(a.Status.Conditions) != len(b.Status.Conditions) ||
		a.Annotations[pool.NodeReportKey] != b.Annotations[pool.NodeReportKey] || a.Status.NodeInfo.BootID != b.Status.NodeInfo.BootID ||
		!slices.Equal(a.Status.DeclaredFeatures, b.Status.DeclaredFeatures)
}

func hasLocalTrafficPolicy(s *corev1.Service) bool {
	return s.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
}

// endpointNodes returns the nodes with endpoints that accept connections. It returns nil unless the Service's external
// traffic policy is Local.
func (c *controller) endpointNodes(s *corev1.Service) map[string]bool {
	if !hasLocalTrafficPolicy(s) {
		return nil
	}
	on := map[string]bool{}
	all, _ := c.slices.EndpointSlices(s.Namespace).List(labels.SelectorFromSet(labels.Set{discoveryv1.LabelServiceName: s.Name})) // listing a cache cannot fail
	for _, slice := range all {
		for _, e := range slice.Endpoints {
			if e.NodeName != nil && (ptr.Deref(e.Conditions.Ready, true) || ptr.Deref(e.Conditions.Serving, ptr.Deref(e.Conditions.Terminating, false))) {
				on[*e.NodeName] = true
			}
		}
	}
	return on
}

// bgpPeer is the part of a BGPPeer that says which nodes announce which families to it.
type bgpPeer struct {
	name         string
	nodeSelector labels.Selector
	families     []string
}

func parseBGPPeers(objects []any) (out []bgpPeer) {
	for _, o := range objects {
		var doc struct {
			Spec struct {
				NodeSelector metav1.LabelSelector `json:"nodeSelector"`
				IPFamilies   []string             `json:"ipFamilies"`
			} `json:"spec"`
		}
		u, ok := o.(*unstructured.Unstructured)
		if !ok || apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &doc) != nil {
			continue // the API server validates the schema
		}
		nodes, err := metav1.LabelSelectorAsSelector(&doc.Spec.NodeSelector)
		if err != nil {
			nodes = labels.Nothing() // the nodes report the error
		}
		out = append(out, bgpPeer{u.GetName(), nodes, doc.Spec.IPFamilies})
	}
	return out
}

// announcers holds the state that determines whether any node can announce an address. The nodes elect the announcer
// themselves, so only the controller can report that none was elected.
type announcers struct {
	nodes []nodeState
	pools []*addressPool
	peers []bgpPeer
}

// explainUnannouncedAddresses says why some of a Service's addresses are not announced, or returns "". Unless endpoints is empty, only those
// nodes count. A Service without any ready pod gets no explanation here: every Service starts that way. Nor does one
// in a new cluster, before the first node has reported its status.
func (x announcers) explainUnannouncedAddresses(given []pool.Allocation, endpoints map[string]bool) string {
	if !slices.ContainsFunc(x.nodes, func(n nodeState) bool { return len(n.Status.Conditions) > 0 }) {
		return ""
	}
	var out []string
	for _, g := range given {
		if why := x.whyNotAnnounced(g, endpoints); why != "" {
			out = append(out, why)
		}
	}
	return strings.Join(out, "; ")
}

// announcerRequirement is a condition that an announcing node must meet, with the message to report if no node does.
type announcerRequirement struct {
	met          func(nodeState) bool
	unmetMessage string
}

func (x announcers) whyNotAnnounced(g pool.Allocation, endpoints map[string]bool) string {
	needs := []announcerRequirement{
		{func(n nodeState) bool { return kubenode.IsReady(n.Node) }, "no node is Ready: see `kubectl get nodes`"},
		{func(n nodeState) bool { return len(endpoints) == 0 || endpoints[n.Name] }, "externalTrafficPolicy is Local, and no Ready node has a pod of the Service"},
		{func(n nodeState) bool { return !labels.Set(n.Labels).Has(corev1.LabelNodeExcludeBalancers) },
			"every eligible node has the label " + corev1.LabelNodeExcludeBalancers + ": remove it from one"},
		{func(n nodeState) bool { return n.report == nil || n.report.Serving }, "every eligible node is still writing its Service rules: see `noded status`"},
	}
	if g.Way.OnSegment() {
		for _, n := range x.nodes {
			if n.report != nil && n.report.Conflicts[g.Addr] != "" && kubenode.IsReady(n.Node) {
				return fmt.Sprintf("node %s found that the machine with Ethernet address %s uses %s: remove the address from that machine, or request another address (annotation %s)",
					n.Name, n.report.Conflicts[g.Addr], g.Addr, pool.AddressesKey)
			}
		}
		onSegment := announcerRequirement{func(n nodeState) bool { return n.report == nil || n.report.Reaches(g.Addr) },
			"no eligible node has a link to its network: check cables and switch ports, and that the AddressPool's addresses are in a network of the nodes"}
		if why := x.firstUnmetRequirement(append(slices.Clip(needs), onSegment)); why != "" {
			return fmt.Sprintf("no node announces %s: %s", g.Addr, why)
		}
	}
	i := slices.IndexFunc(x.pools, func(p *addressPool) bool { return p.name == g.Pool })
	if !g.Way.Routed() || i < 0 || len(x.pools[i].bgpProblems) > 0 { // a missing pool or BGPPeer is reported as such
		return ""
	}
	peered := announcerRequirement{func(n nodeState) bool { return x.hasBGPPeer(n, x.pools[i], g.Addr) },
		"no eligible node has a BGPPeer for it: check the BGPPeers' nodeSelector and ipFamilies"}
	if why := x.firstUnmetRequirement(append(needs, peered)); why != "" {
		return fmt.Sprintf("no node announces %s by BGP: %s", g.Addr, why)
	}
	return ""
}

// firstUnmetRequirement returns "" if a node meets all requirements, and else describes the first one that the best node fails.
func (x announcers) firstUnmetRequirement(needs []announcerRequirement) string {
	furthest := 0
	for _, n := range x.nodes {
		i := slices.IndexFunc(needs, func(r announcerRequirement) bool { return !r.met(n) })
		if i < 0 {
			return ""
		}
		furthest = max(furthest, i)
	}
	return needs[furthest].unmetMessage
}

func (x announcers) hasBGPPeer(n nodeState, p *addressPool, a netip.Addr) bool {
	return slices.ContainsFunc(x.peers, func(peer bgpPeer) bool {
		return (len(p.bgpPeerNames) == 0 || slices.Contains(p.bgpPeerNames, peer.name)) &&
			(len(peer.families) == 0 || slices.Contains(peer.families, familyName(a.BitLen()))) && peer.nodeSelector.Matches(labels.Set(n.Labels))
	})
}
