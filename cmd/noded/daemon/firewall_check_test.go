package daemon

import (
	"net/netip"
	"reflect"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/nodeprobe"
)

func TestFirewallTargets_AreTheReadyNodesOfTheFeed(t *testing.T) {
	node := func(name, number string, ready v1.ConditionStatus) *v1.Node {
		n := &v1.Node{Spec: v1.NodeSpec{PodCIDRs: []string{"10.244." + number + ".0/24"}}}
		n.Name = name
		n.Status.Addresses = []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: "192.0.2." + number}}
		n.Status.Conditions = []v1.NodeCondition{{Type: v1.NodeReady, Status: ready}}
		return nodefeed.Project(n)
	}
	nodes := []*v1.Node{node("self", "1", v1.ConditionTrue), node("up", "2", v1.ConditionTrue), node("down", "3", v1.ConditionUnknown)}
	want := nodeprobe.FirewallTargets{
		API:      netip.MustParseAddrPort("192.0.2.9:6443"),
		PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/24")},
		Nodes:    []nodeprobe.OtherNode{{Name: "up", API: netip.MustParseAddrPort("192.0.2.2:10250"), PodCIDR: netip.MustParsePrefix("10.244.2.0/24")}},
	}
	if got := firewallTargets("self", "192.0.2.9:6443", 10250, nodes); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
