package services

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/pool"
)

func aliveNodes(n int) (out []nodeInfo) {
	for i := range n {
		out = append(out, nodeInfo{name: fmt.Sprintf("n%d", i), alive: true})
	}
	return out
}

func address(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }

// An address moves only if its owner becomes unavailable, and every node gets a share.
func TestChooseOwner_StableAndBalanced(t *testing.T) {
	all := aliveNodes(5)
	share := map[string]int{}
	for i := range 250 {
		c := serviceAddress{addr: address(i)}
		name, known := chooseOwner(c, all)
		if !known {
			t.Fatal("got no owner, want one")
		}
		share[name]++
		reversed := slices.Clone(all)
		slices.Reverse(reversed)
		if other, _ := chooseOwner(c, reversed); other != name {
			t.Errorf("%s: owner is %s, but %s with the nodes reversed", c.addr, name, other)
		}
		for _, change := range []func(*nodeInfo){func(m *nodeInfo) { m.alive = false }, func(m *nodeInfo) { m.excluded = true }, func(m *nodeInfo) { m.draining = true }} {
			for j := range all {
				now := slices.Clone(all)
				change(&now[j])
				next, known := chooseOwner(c, now)
				if !known || (next == name) != (all[j].name != name) {
					t.Errorf("%s: owner was %s; after changing a node to %+v it is %s", c.addr, name, now[j], next)
				}
			}
		}
	}
	for _, m := range all {
		if share[m.name] < 20 {
			t.Errorf("%s has %d of 250 addresses, want at least 20", m.name, share[m.name])
		}
	}
}

func TestChooseOwner_Eligibility(t *testing.T) {
	for name, x := range map[string]struct {
		change func([]nodeInfo)
		on     []string // nodes with endpoints, with policy Local
		want   string   // "-" means that the address does not move
	}{
		"no node is alive":                    {change: func(m []nodeInfo) { m[0].alive, m[1].alive = false, false }, want: "-"},
		"all are excluded":                    {change: func(m []nodeInfo) { m[0].excluded, m[1].excluded = true, true }, want: ""},
		"all draining, one excluded":          {change: func(m []nodeInfo) { m[0].excluded, m[0].draining, m[1].draining = true, true, true }, want: "n1"},
		"endpoints on one":                    {on: []string{"n1"}, want: "n1"},
		"endpoints on a draining node":        {on: []string{"n1"}, change: func(m []nodeInfo) { m[1].draining = true }, want: "n1"},
		"endpoints on a dead node":            {on: []string{"n1"}, change: func(m []nodeInfo) { m[1].alive = false }, want: "-"},
		"endpoints nowhere":                   {on: []string{}, want: "-"},
		"endpoints on both, one of them dead": {on: []string{"n0", "n1"}, change: func(m []nodeInfo) { m[0].alive = false }, want: "n1"},
	} {
		m := aliveNodes(2)
		if x.change != nil {
			x.change(m)
		}
		c := serviceAddress{addr: address(7), localTrafficPolicy: x.on != nil, endpointNodes: map[string]bool{}}
		for _, n := range x.on {
			c.endpointNodes[n] = true
		}
		got, known := chooseOwner(c, m)
		if !known {
			got = "-"
		}
		if got != x.want {
			t.Errorf("%s: got %q, want %q", name, got, x.want)
		}
	}
}

func loadBalancer(name string, change func(*corev1.Service)) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, Annotations: map[string]string{pool.GivenKey: "192.0.2.100@office"}},
		Spec:   corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer},
		Status: corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: []corev1.LoadBalancerIngress{{IP: "192.0.2.100"}}}}}
	if change != nil {
		change(s)
	}
	return s
}

func TestAllocatedAddresses_NeedAnnotationAndStatus(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*corev1.Service)
		want   int
	}{
		"allocated":                            {nil, 1},
		"of another load balancer":             {func(s *corev1.Service) { s.Annotations = nil }, 0},
		"overwritten by another load balancer": {func(s *corev1.Service) { s.Status.LoadBalancer.Ingress[0].IP = "198.51.100.1" }, 0},
		"annotated by a user, not allocated":   {func(s *corev1.Service) { s.Status.LoadBalancer.Ingress = nil }, 0},
		"no load balancer any more":            {func(s *corev1.Service) { s.Spec.Type = corev1.ServiceTypeClusterIP }, 0},
	} {
		if got := allocatedAddresses([]*corev1.Service{loadBalancer("web", x.change)}, nil); len(got) != x.want {
			t.Errorf("%s: got %v, want %d addresses", name, got, x.want)
		}
	}
}

func TestNodesWithEndpoints(t *testing.T) {
	endpoint := func(node string, ready, serving bool) discoveryv1.Endpoint {
		return discoveryv1.Endpoint{NodeName: &node, Conditions: discoveryv1.EndpointConditions{Ready: &ready, Serving: &serving, Terminating: ptr.To(serving && !ready)}}
	}
	of := func(all ...discoveryv1.Endpoint) []*discoveryv1.EndpointSlice {
		return []*discoveryv1.EndpointSlice{{Endpoints: all}}
	}
	if got := nodesWithEndpoints(of(endpoint("a", true, true), endpoint("b", false, true), endpoint("c", false, false)), address(1)); len(got) != 1 || !got["a"] {
		t.Errorf("ready endpoint: got %v, want node a", got)
	}
	if got := nodesWithEndpoints(of(endpoint("b", false, true), endpoint("c", false, false)), address(1)); len(got) != 1 || !got["b"] {
		t.Errorf("serving, terminating endpoint: got %v, want node b", got)
	}
	noServing := endpoint("b", false, true)
	noServing.Conditions.Serving = nil
	if got := nodesWithEndpoints(of(noServing), address(1)); !got["b"] {
		t.Errorf("terminating endpoint without a serving condition: got %v, want node b", got)
	}
	if got := nodesWithEndpoints(of(endpoint("a", true, true)), netip.MustParseAddr(web6)); len(got) != 0 {
		t.Errorf("endpoint of the other IP family: got %v, want none", got)
	}
}

// Every node recomputes the owner of every address whenever a Service or Node changes.
func TestChooseOwner_MemoryAllocations(t *testing.T) {
	nodes := make([]nodeInfo, 5000)
	for i := range nodes {
		nodes[i] = nodeInfo{name: fmt.Sprintf("node-%04d", i), alive: true}
	}
	c := serviceAddress{addr: netip.MustParseAddr("192.0.2.10")}
	if n := testing.AllocsPerRun(10, func() { chooseOwner(c, nodes) }); n > 1 {
		t.Errorf("got %v allocations per address, want at most 1", n)
	}
}

// During a conversion to dual-stack, some nodes have no IPv6 address yet.
func TestChooseOwner_PrefersNodeWithIPFamily(t *testing.T) {
	old, both := node("a"), node("b")
	old.Status.Addresses, both.Spec.Unschedulable = old.Status.Addresses[:1], true
	for addr, want := range map[string]string{web: "a", web6: "b"} {
		if got, _ := chooseOwner(serviceAddress{addr: netip.MustParseAddr(addr)}, []nodeInfo{newNodeInfo(old, true), newNodeInfo(both, true)}); got != want {
			t.Errorf("%s is on %s, want %s", addr, got, want)
		}
	}
}
