package loadbalancer

import (
	"encoding/json"
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// nodeWithLinkReport is a Ready node that reports a link to 192.0.2.0/24, unless change alters the report.
func nodeWithLinkReport(t *testing.T, name string, change func(*pool.NodeReport)) *corev1.Node {
	t.Helper()
	report := &pool.NodeReport{Serving: true, Networks: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}
	if change != nil {
		change(report)
	}
	b, err := json.Marshal(report)
	if err != nil {
		t.Fatal(err)
	}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, Annotations: map[string]string{pool.NodeReportKey: string(b)}},
		Status: corev1.NodeStatus{DeclaredFeatures: []string{pool.NodeReportFeature},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}}}
}

func linkDown(r *pool.NodeReport) { r.Networks, r.Down = nil, r.Networks }

func updateNode(t *testing.T, c *runtimetest.Cluster, name string, change func(*pool.NodeReport)) {
	t.Helper()
	n, err := c.CoreV1().Nodes().Get(t.Context(), name, metav1.GetOptions{})
	if err == nil {
		n.Annotations = nodeWithLinkReport(t, name, change).Annotations
		_, err = c.CoreV1().Nodes().Update(t.Context(), n, metav1.UpdateOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestPool_SkipsNodeAddressesOnSecondaryInterfaces(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("web", nil), nodeWithLinkReport(t, "a", func(r *pool.NodeReport) { r.Addresses = parseAddrs("192.0.2.100") }))
	startController(t, c, fakePoolClient(map[string]string{"office": "192.0.2.100-192.0.2.109"}), Config{})
	waitAddresses(t, c, map[string]string{"web": "192.0.2.101"})
	updateNode(t, c, "a", func(r *pool.NodeReport) { r.Addresses = parseAddrs("192.0.2.100", "192.0.2.101") })
	waitAddresses(t, c, map[string]string{"web": "192.0.2.102"})
	awaitEvent(t, c, "AddressLost: the Service gives up 192.0.2.101, which is the address of node a")
}

func TestExplain_LastNodeLosesItsLink(t *testing.T) {
	c := runtimetest.New(t, newLoadBalancer("web", nil), nodeWithLinkReport(t, "a", nil))
	g := startController(t, c, fakePoolClient(map[string]string{"office": "192.0.2.100"}), Config{})
	waitAddresses(t, c, map[string]string{"web": "192.0.2.100"})
	updateNode(t, c, "a", linkDown)
	const want = "no node announces 192.0.2.100: no eligible node has a link to its network"
	awaitEvent(t, c, "NotAnnounced: "+want)
	if waits, err := g.Explain("loadbalancer", "default", "web"); err != nil || len(waits) != 1 || !strings.Contains(waits[0].For, want) {
		t.Errorf("got %v, %v; want a wait with %q", waits, err, want)
	}
}

func TestAnnouncers_ExplainWhyNoNodeAnnounces(t *testing.T) {
	addr := parseAddrs("192.0.2.100")[0]
	altered := func(n *corev1.Node, change func(*corev1.Node)) *corev1.Node { change(n); return n }
	exclude := func(n *corev1.Node) { n.Labels = labels.Set{corev1.LabelNodeExcludeBalancers: ""} }
	good, down := nodeWithLinkReport(t, "good", nil), nodeWithLinkReport(t, "down", linkDown)
	for name, x := range map[string]struct {
		nodes     []*corev1.Node
		endpoints map[string]bool
		way       pool.Way
		peers     []bgpPeer
		want      string
	}{
		"one node has a link": {nodes: []*corev1.Node{down, good}},
		"rolled back node":    {nodes: []*corev1.Node{altered(down.DeepCopy(), func(n *corev1.Node) { n.Status.DeclaredFeatures = nil })}},
		"no Ready node":       {nodes: []*corev1.Node{altered(good.DeepCopy(), func(n *corev1.Node) { n.Status.Conditions[0].Status = corev1.ConditionUnknown })}, want: "no node is Ready"},
		"all excluded":        {nodes: []*corev1.Node{altered(good.DeepCopy(), exclude)}, want: "has the label"},
		"rebooted":            {nodes: []*corev1.Node{altered(good.DeepCopy(), func(n *corev1.Node) { n.Status.NodeInfo.BootID = "new" })}, want: "still writing"},
		"pod without a link":  {nodes: []*corev1.Node{down, good}, endpoints: map[string]bool{"down": true}, want: "has a link"},
		"pod on a lost node":  {nodes: []*corev1.Node{good}, endpoints: map[string]bool{"lost": true}, want: "no Ready node has a pod"},
		"address in use": {want: "02:00:00:00:00:09 uses 192.0.2.100", nodes: []*corev1.Node{good,
			nodeWithLinkReport(t, "a", func(r *pool.NodeReport) { r.Conflicts = map[netip.Addr]string{addr: "02:00:00:00:00:09"} })}},
		"routed":                 {nodes: []*corev1.Node{down}, way: pool.BGP, peers: []bgpPeer{{nodeSelector: labels.Everything()}}},
		"peer selects no node":   {nodes: []*corev1.Node{good}, way: pool.BGP, peers: []bgpPeer{{nodeSelector: labels.Nothing()}}, want: "nodeSelector"},
		"peer of another family": {nodes: []*corev1.Node{good}, way: pool.BGP, peers: []bgpPeer{{nodeSelector: labels.Everything(), families: []string{"IPv6"}}}, want: "ipFamilies"},
	} {
		all := announcers{nodes: new(nodeReportCache).update(x.nodes), pools: []*addressPool{{name: "office"}}, peers: x.peers}
		got := all.explainUnannouncedAddresses([]pool.Allocation{{Addr: addr, Pool: "office", Way: x.way}}, x.endpoints)
		if !strings.Contains(got, x.want) || (got == "") != (x.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, x.want)
		}
	}
}
