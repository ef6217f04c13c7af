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

	"github.com/tripod-cluster/tripod/announce/pool"
)

func machines(n int) (out []machine) {
	for i := range n {
		out = append(out, machine{name: fmt.Sprintf("n%d", i), alive: true})
	}
	return out
}

func address(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }

// An address moves only if its node can have it no more, and each node has its share.
func TestAnAddressMovesOnlyIfItsNodeDoesNotStay(t *testing.T) {
	all := machines(5)
	share := map[string]int{}
	for i := range 250 {
		c := claim{addr: address(i)}
		name, known := choose(c, all)
		if !known {
			t.Fatal("nobody has it")
		}
		share[name]++
		turned := slices.Clone(all)
		slices.Reverse(turned)
		if other, _ := choose(c, turned); other != name {
			t.Errorf("%s: %s, and %s by another order", c.addr, name, other)
		}
		for _, change := range []func(*machine){func(m *machine) { m.alive = false }, func(m *machine) { m.excluded = true }, func(m *machine) { m.leaving = true }} {
			for j := range all {
				now := slices.Clone(all)
				change(&now[j])
				next, known := choose(c, now)
				if !known || (next == name) != (all[j].name != name) {
					t.Errorf("%s is %s's; with %+v it is %s's", c.addr, name, now[j], next)
				}
			}
		}
	}
	for _, m := range all {
		if share[m.name] < 20 {
			t.Errorf("%s has %d of 250 addresses", m.name, share[m.name])
		}
	}
}

func TestWhoMayHaveAnAddress(t *testing.T) {
	for name, x := range map[string]struct {
		change func([]machine)
		on     []string // nodes with endpoints, with policy Local
		want   string   // "-": it stays where it is
	}{
		"nobody lives":                        {change: func(m []machine) { m[0].alive, m[1].alive = false, false }, want: "-"},
		"all are excluded":                    {change: func(m []machine) { m[0].excluded, m[1].excluded = true, true }, want: ""},
		"all are leaving, one is excluded":    {change: func(m []machine) { m[0].excluded, m[0].leaving, m[1].leaving = true, true, true }, want: "n1"},
		"endpoints on one":                    {on: []string{"n1"}, want: "n1"},
		"endpoints on one that leaves":        {on: []string{"n1"}, change: func(m []machine) { m[1].leaving = true }, want: "n1"},
		"endpoints on one that is dead":       {on: []string{"n1"}, change: func(m []machine) { m[1].alive = false }, want: "-"},
		"endpoints nowhere":                   {on: []string{}, want: "-"},
		"endpoints on both, one of them dead": {on: []string{"n0", "n1"}, change: func(m []machine) { m[0].alive = false }, want: "n1"},
	} {
		m := machines(2)
		if x.change != nil {
			x.change(m)
		}
		c := claim{addr: address(7), near: x.on != nil, on: map[string]bool{}}
		for _, n := range x.on {
			c.on[n] = true
		}
		got, known := choose(c, m)
		if !known {
			got = "-"
		}
		if got != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}

func balancer(name string, change func(*corev1.Service)) *corev1.Service {
	s := &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: name, Annotations: map[string]string{pool.GivenKey: "192.0.2.100@office"}},
		Spec:   corev1.ServiceSpec{Type: corev1.ServiceTypeLoadBalancer},
		Status: corev1.ServiceStatus{LoadBalancer: corev1.LoadBalancerStatus{Ingress: []corev1.LoadBalancerIngress{{IP: "192.0.2.100"}}}}}
	if change != nil {
		change(s)
	}
	return s
}

func TestOnlyWhatTheControlPlaneGaveIsAnnounced(t *testing.T) {
	for name, x := range map[string]struct {
		change func(*corev1.Service)
		want   int
	}{
		"given":                        {nil, 1},
		"of another load balancer":     {func(s *corev1.Service) { s.Annotations = nil }, 0},
		"replaced by another's":        {func(s *corev1.Service) { s.Status.LoadBalancer.Ingress[0].IP = "198.51.100.1" }, 0},
		"written by a user, not given": {func(s *corev1.Service) { s.Status.LoadBalancer.Ingress = nil }, 0},
		"no load balancer any more":    {func(s *corev1.Service) { s.Spec.Type = corev1.ServiceTypeClusterIP }, 0},
	} {
		if got := claims([]*corev1.Service{balancer("web", x.change)}, nil); len(got) != x.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestNodesWithEndpoints(t *testing.T) {
	end := func(node string, ready, serving bool) discoveryv1.Endpoint {
		return discoveryv1.Endpoint{NodeName: &node, Conditions: discoveryv1.EndpointConditions{Ready: &ready, Serving: &serving, Terminating: ptr.To(serving && !ready)}}
	}
	of := func(all ...discoveryv1.Endpoint) []*discoveryv1.EndpointSlice {
		return []*discoveryv1.EndpointSlice{{Endpoints: all}}
	}
	if got := withEndpoints(of(end("a", true, true), end("b", false, true), end("c", false, false)), address(1)); len(got) != 1 || !got["a"] {
		t.Errorf("one is ready: %v", got)
	}
	if got := withEndpoints(of(end("b", false, true), end("c", false, false)), address(1)); len(got) != 1 || !got["b"] {
		t.Errorf("one serves while it ends: %v", got)
	}
	unsaid := end("b", false, true)
	unsaid.Conditions.Serving = nil
	if got := withEndpoints(of(unsaid), address(1)); !got["b"] {
		t.Errorf("one ends, and does not say whether it serves: %v", got)
	}
	if got := withEndpoints(of(end("a", true, true)), netip.MustParseAddr(web6)); len(got) != 0 {
		t.Errorf("one of the other family: %v", got)
	}
}

// Every node chooses for every address whenever a Service or a node changes.
func TestChoosingAmongThousandsIsCheap(t *testing.T) {
	nodes := make([]machine, 5000)
	for i := range nodes {
		nodes[i] = machine{name: fmt.Sprintf("node-%04d", i), alive: true}
	}
	c := claim{addr: netip.MustParseAddr("192.0.2.10")}
	if n := testing.AllocsPerRun(10, func() { choose(c, nodes) }); n > 1 {
		t.Errorf("%v pieces of memory for one address", n)
	}
}

// While a cluster gains IPv6 some nodes have none.
func TestAnAddressIsOnANodeOfItsFamily(t *testing.T) {
	old, both := node("a"), node("b")
	old.Status.Addresses, both.Spec.Unschedulable = old.Status.Addresses[:1], true
	for addr, want := range map[string]string{web: "a", web6: "b"} {
		if got, _ := choose(claim{addr: netip.MustParseAddr(addr)}, []machine{see(old, true), see(both, true)}); got != want {
			t.Errorf("%s is on %s, want %s", addr, got, want)
		}
	}
}
