package services

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/announce/bgp"
	"github.com/tripod-cluster/tripod/announce/pool"
)

// twoNodes is a site with a router for both, and a routed Service.
func twoNodes() site {
	rack := &addressPool{}
	rack.Spec.Announce = []string{"BGP"}
	return site{nodes: []*corev1.Node{node("a"), node("b")}, services: []*corev1.Service{balancer("web", routed)},
		routers: map[string]*router{"top": {ObjectMeta: metav1.ObjectMeta{Name: "top"}, nodes: labels.Everything()}}, pools: map[string]*addressPool{"rack": rack}}
}

func TestWhoAnnouncesARoute(t *testing.T) {
	podOnA := func(*corev1.Service) []*discoveryv1.EndpointSlice {
		return []*discoveryv1.EndpointSlice{{Endpoints: []discoveryv1.Endpoint{{NodeName: new("a")}, {NodeName: new("b"), Conditions: discoveryv1.EndpointConditions{Ready: new(false)}}}}}
	}
	local := func(s site) { s.services[0].Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal }
	drain := func(s site) { s.nodes[0].Spec.Unschedulable = true }
	for name, x := range map[string]struct {
		change func(site)
		want   string
	}{
		"all":                           {func(site) {}, "ab"},
		"one is drained":                {drain, "b"},
		"both are":                      {func(s site) { drain(s); s.nodes[1].Spec.Unschedulable = true }, "ab"},
		"one is not Ready":              {func(s site) { s.nodes[0].Status.Conditions = nil }, "b"},
		"neither is":                    {func(s site) { s.nodes[0].Status.Conditions, s.nodes[1].Status.Conditions = nil, nil }, "ab"},
		"one is excluded":               {func(s site) { s.nodes[0].Labels = labels.Set{corev1.LabelNodeExcludeBalancers: ""} }, "b"},
		"one lacks the family":          {func(s site) { s.nodes[0].Status.Addresses = s.nodes[0].Status.Addresses[1:] }, "b"},
		"policy Local":                  {local, "a"},
		"policy Local, drained":         {func(s site) { local(s); drain(s) }, "a"},
		"a pool for others":             {func(s site) { s.pools["rack"].Spec.BGP.Peers = []string{"other"} }, ""},
		"the pool is gone":              {func(s site) { clear(s.pools) }, ""},
		"a router for IPv6":             {func(s site) { s.routers["top"].Spec.IPFamilies = []corev1.IPFamily{corev1.IPv6Protocol} }, ""},
		"of the segment":                {func(s site) { s.services[0].Annotations[pool.GivenKey] = routed4 + "@rack" }, ""},
		"of both":                       {func(s site) { s.services[0].Annotations[pool.GivenKey] = routed4 + "@rack/both" }, "ab"},
		"replaced without its mark":     {func(s site) { s.services[0].Annotations = nil }, "ab"},
		"no load balancer any more":     {func(s site) { s.services[0].Spec.Type = corev1.ServiceTypeClusterIP }, ""},
		"marked by its owner as routed": {func(s site) { s.pools["rack"].Spec.Announce = []string{"Segment"} }, ""},
		"marked by its owner as of this pool": {func(s site) {
			a := netip.MustParseAddr(routed4)
			s.pools["office"] = &addressPool{ranges: []pool.Range{{First: a, Last: a}}}
		}, ""},
		"the only one with a router is drained": {func(s site) {
			drain(s)
			s.nodes[0].Labels = labels.Set{"rack": "one"}
			s.routers["top"].nodes = labels.SelectorFromSet(s.nodes[0].Labels)
		}, "a"},
	} {
		s, a, got := twoNodes(), netip.MustParseAddr(routed4), ""
		x.change(s)
		s.claims = claims(s.services, podOnA)
		for _, s.self = range s.nodes {
			said, faults := s.plan(speech{"top": {Routes: bgp.Routes{a: {}}}})
			if len(faults) > 0 {
				t.Fatal(faults)
			}
			if said.addresses()[a] {
				got += s.self.Name
			}
		}
		if got != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}

func TestAMissingPasswordOpensNoSessionAndEndsNone(t *testing.T) {
	s := twoNodes()
	s.self, s.routers["top"].Spec.PasswordKey = s.nodes[0], "top"
	if said, err := s.plan(nil); len(said) > 0 || err == nil {
		t.Errorf("%v, %v", said, err)
	}
	if said, err := s.plan(speech{"top": {Peering: bgp.Peering{Password: "sesame"}}}); said["top"].Peering.Password != "sesame" || err == nil {
		t.Errorf("%v, %v", said, err)
	}
}

func TestARoutedAddressIsOnNoInterface(t *testing.T) {
	h := segment(t, 1)[0]
	h.stepped(t, "a", nil, balancer("web", func(s *corev1.Service) {
		dual(s)
		s.Annotations[pool.GivenKey] = web + "@rack/bgp," + web6 + "@office/both"
	}), "a").pass(t, renewal)
	if h.has(t, web) > 0 || h.has(t, web6) == 0 {
		t.Errorf("routed: %v; announced in both ways: %v", h.has(t, web), h.has(t, web6))
	}
}
