package services

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/dataplane/announce/bgp"
)

// twoNodeSnapshot returns a snapshot with two nodes, one router for both, and a Service with BGP addresses.
func twoNodeSnapshot() clusterSnapshot {
	rack := &addressPool{}
	rack.Spec.Announce = []string{"BGP"}
	return clusterSnapshot{nodes: []*corev1.Node{node("a"), node("b")}, services: []*corev1.Service{loadBalancer("web", withBGPAddresses)},
		routers: map[string]*router{"top": {ObjectMeta: metav1.ObjectMeta{Name: "top"}, nodeSelector: labels.Everything()}}, pools: map[string]*addressPool{"rack": rack}}
}

func TestPlan_AdvertisingNodes(t *testing.T) {
	podOnA := func(*corev1.Service) []*discoveryv1.EndpointSlice {
		return []*discoveryv1.EndpointSlice{{Endpoints: []discoveryv1.Endpoint{{NodeName: new("a")}, {NodeName: new("b"), Conditions: discoveryv1.EndpointConditions{Ready: new(false)}}}}}
	}
	local := func(s clusterSnapshot) {
		s.services[0].Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
	}
	drain := func(s clusterSnapshot) { s.nodes[0].Spec.Unschedulable = true }
	for name, x := range map[string]struct {
		change func(clusterSnapshot)
		want   string
	}{
		"all":                             {func(clusterSnapshot) {}, "ab"},
		"one is drained":                  {drain, "b"},
		"both are drained":                {func(s clusterSnapshot) { drain(s); s.nodes[1].Spec.Unschedulable = true }, "ab"},
		"one is not Ready":                {func(s clusterSnapshot) { s.nodes[0].Status.Conditions = nil }, "b"},
		"neither is Ready":                {func(s clusterSnapshot) { s.nodes[0].Status.Conditions, s.nodes[1].Status.Conditions = nil, nil }, "ab"},
		"one is excluded":                 {func(s clusterSnapshot) { s.nodes[0].Labels = labels.Set{corev1.LabelNodeExcludeBalancers: ""} }, "b"},
		"one lacks the family":            {func(s clusterSnapshot) { s.nodes[0].Status.Addresses = s.nodes[0].Status.Addresses[1:] }, "b"},
		"policy Local":                    {local, "a"},
		"policy Local, drained":           {func(s clusterSnapshot) { local(s); drain(s) }, "a"},
		"pool limited to other routers":   {func(s clusterSnapshot) { s.pools["rack"].Spec.BGP.Peers = []string{"other"} }, ""},
		"the pool is gone":                {func(s clusterSnapshot) { clear(s.pools) }, ""},
		"a router for IPv6":               {func(s clusterSnapshot) { s.routers["top"].Spec.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol} }, ""},
		"L2 only":                         {func(s clusterSnapshot) { s.services[0].Annotations[pool.GivenKey] = bgpServiceIPv4 + "@rack" }, ""},
		"L2 and BGP":                      {func(s clusterSnapshot) { s.services[0].Annotations[pool.GivenKey] = bgpServiceIPv4 + "@rack/both" }, "ab"},
		"replaced without the annotation": {func(s clusterSnapshot) { s.services[0].Annotations = nil }, "ab"},
		"no load balancer any more":       {func(s clusterSnapshot) { s.services[0].Spec.Type = corev1.ServiceTypeClusterIP }, ""},
		"annotation forged to claim BGP":  {func(s clusterSnapshot) { s.pools["rack"].Spec.Announce = []string{"Segment"} }, ""},
		"annotation forged to claim this pool": {func(s clusterSnapshot) {
			a := netip.MustParseAddr(bgpServiceIPv4)
			s.pools["office"] = &addressPool{ranges: []pool.Range{{First: a, Last: a}}}
		}, ""},
		"the only one with a router is drained": {func(s clusterSnapshot) {
			drain(s)
			s.nodes[0].Labels = labels.Set{"rack": "one"}
			s.routers["top"].nodeSelector = labels.SelectorFromSet(s.nodes[0].Labels)
		}, "a"},
	} {
		s, a, got := twoNodeSnapshot(), netip.MustParseAddr(bgpServiceIPv4), ""
		x.change(s)
		s.addresses = allocatedAddresses(s.services, podOnA)
		for _, s.self = range s.nodes {
			plan, faults := s.plan(routePlan{"top": {Routes: bgp.Routes{a: {}}}})
			if len(faults) > 0 {
				t.Fatal(faults)
			}
			if plan.addresses()[a] {
				got += s.self.Name
			}
		}
		if got != x.want {
			t.Errorf("%s: got nodes %q, want %q", name, got, x.want)
		}
	}
}

func TestPlan_MissingPasswordStartsNoNewSession(t *testing.T) {
	s := twoNodeSnapshot()
	s.self, s.routers["top"].Spec.PasswordKey = s.nodes[0], "top"
	if plan, err := s.plan(nil); len(plan) > 0 || err == nil {
		t.Errorf("got %v, %v; want no session and an error", plan, err)
	}
	if plan, err := s.plan(routePlan{"top": {Peering: bgp.Peering{Password: "sesame"}}}); plan["top"].Peering.Password != "sesame" || err == nil {
		t.Errorf("got %v, %v; want the previous password and an error", plan, err)
	}
}

func TestL2Announcer_SkipsBGPOnlyAddress(t *testing.T) {
	h := newL2Network(t, 1)[0]
	h.manualAnnouncer(t, "a", nil, loadBalancer("web", func(s *corev1.Service) {
		makeDualStack(s)
		s.Annotations[pool.GivenKey] = web + "@rack/bgp," + web6 + "@office/both"
	}), "a").advance(t, renewInterval)
	if h.addressLifetime(t, web) > 0 || h.addressLifetime(t, web6) == 0 {
		t.Errorf("got lifetimes %v (BGP only) and %v (L2 and BGP), want only the second address held", h.addressLifetime(t, web), h.addressLifetime(t, web6))
	}
}
