package nodeipam

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The same draws each time, so that a change is judged by what it changes; -rapid.seed=0 draws anew.
var _ = flag.Set("rapid.seed", "1")

func TestPoolBounds(t *testing.T) {
	for _, c := range []struct {
		network string
		bits    int
		ok      bool
	}{
		{"10.244.0.0/16", 24, true}, {"10.244.0.0/24", 24, true}, {"10.244.0.0/25", 24, false},
		{"10.0.0.0/8", 25, false}, {"fd00::/48", 64, true}, {"fd00::/40", 64, false}, {"10.244.0.0/16", 33, false},
	} {
		if _, err := newPool(netip.MustParsePrefix(c.network), c.bits); (err == nil) != c.ok {
			t.Errorf("%s in /%d: %v", c.network, c.bits, err)
		}
	}
	if _, err := newPool(netip.Prefix{}, 24); err == nil {
		t.Error("an unset network was accepted")
	}
}

func TestPoolNeverGivesABlockTwice(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		network := netip.MustParsePrefix("10.244.0.0/20")
		if rapid.Bool().Draw(t, "v6") {
			network = netip.MustParsePrefix("fd00:0:0:10::/60")
		}
		bits := network.Bits() + 4
		p, err := newPool(network, bits)
		if err != nil {
			t.Fatal(err)
		}
		have := map[string]netip.Prefix{}
		for range rapid.IntRange(1, 80).Draw(t, "steps") {
			node := fmt.Sprint("n", rapid.IntRange(0, 19).Draw(t, "node"))
			if rapid.Bool().Draw(t, "leave") {
				p.release(node)
				delete(have, node)
				continue
			}
			b, err := p.take(node, netip.Prefix{})
			if errors.Is(err, errFull) {
				if len(have) < 16 {
					t.Fatalf("full with %d of 16 given", len(have))
				}
				continue
			}
			if old, ok := have[node]; ok && old != b {
				t.Fatalf("%s had %s and got %s", node, old, b)
			}
			for other, o := range have {
				if other != node && o.Overlaps(b) {
					t.Fatalf("%s for %s overlaps %s of %s", b, node, o, other)
				}
			}
			if !network.Overlaps(b) || b.Bits() != bits {
				t.Fatalf("block %s is not of %s", b, network)
			}
			have[node] = b
			if err := p.occupy(node, b); err != nil {
				t.Fatalf("its own block: %v", err)
			}
			if err := p.occupy("stranger", b); err == nil {
				t.Fatalf("%s may be occupied twice", b)
			}
		}
	})
}

func TestAssignedBlocksSurviveARestart(t *testing.T) {
	node := func(name, cidr string) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}
		if cidr != "" {
			n.Spec.PodCIDR, n.Spec.PodCIDRs = cidr, []string{cidr}
		}
		return n
	}
	c := runtimetest.New(t, node("a", "10.244.0.0/24"), node("b", "10.244.2.0/24"), node("c", ""), node("d", ""), node("e", ""))
	c.Run(t, map[string]runtime.Builder{"nodeipam": func(q runtime.Queue) (runtime.Controller, error) {
		return New(c.Deps(), q, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/22")}, nil)
	}})
	runtimetest.Eventually(t, func() string {
		l, err := c.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
		if err != nil {
			return err.Error()
		}
		got := map[string]string{}
		blocks := map[string]bool{}
		for _, n := range l.Items {
			if n.Spec.PodCIDR != "" {
				got[n.Name] = n.Spec.PodCIDR
				blocks[n.Spec.PodCIDR] = true
			}
		}
		// Four blocks for five nodes: one goes without, none is given twice.
		if len(got) != 4 || len(blocks) != 4 || got["a"] != "10.244.0.0/24" || got["b"] != "10.244.2.0/24" {
			return fmt.Sprint(got)
		}
		return ""
	})
	runtimetest.Eventually(t, func() string {
		for _, e := range c.Events.All() {
			if len(e) > 16 && e[:16] == "CIDRNotAvailable" {
				return ""
			}
		}
		return "no event tells that the network is full"
	})
}

// `kubectl delete node` while its noded runs: the pods run on, so the block must be
// the same one, also for a leader that has never seen the node.
func TestANodeThatComesBackHasItsBlockOfBefore(t *testing.T) {
	network := netip.MustParsePrefix("10.244.0.0/22")
	p, err := newPool(network, 24)
	if err != nil {
		t.Fatal(err)
	}
	take := func(node, before string) string {
		t.Helper()
		wish, _ := netip.ParsePrefix(before)
		b, err := p.take(node, wish)
		if err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	first := take("a", "")
	p.release("a")
	if got := take("a", ""); got != first {
		t.Errorf("it had %s, and has %s", first, got)
	}
	p.release("a")
	if got := take("a", "10.244.3.0/24"); got != "10.244.3.0/24" {
		t.Errorf("it says that it had 10.244.3.0/24, and has %s", got)
	}
	for _, wish := range []string{"10.244.3.0/24", "10.9.0.0/24", "10.244.2.7/32", "10.244.0.0/16", "x"} { // another's, and none of ours
		if got := take("b"+wish, wish); got == "10.244.3.0/24" || !network.Overlaps(netip.MustParsePrefix(got)) {
			t.Errorf("wish %s: got %s", wish, got)
		}
		p.release("b" + wish)
	}
}

// A node that changes again before the cache shows its block costs no second write.
func TestANodeIsWrittenOnce(t *testing.T) {
	n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "a", UID: "1"}}
	c := runtimetest.New(t, n)
	if err := c.Informers.Core().V1().Nodes().Informer().GetIndexer().Add(n); err != nil {
		t.Fatal(err)
	}
	ctl, err := New(c.Deps(), nil, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/22")}, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := ctl.Reconcile(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}
	}
	if w := c.Writes(); w != 1 {
		t.Errorf("%d writes", w)
	}
}

func TestEveryNodeGetsABlockOfEachFamily(t *testing.T) {
	node := func(name, wish string, has ...string) *corev1.Node {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), Annotations: map[string]string{BeforeAnnotation: wish}}}
		if len(has) > 0 {
			n.Spec.PodCIDR, n.Spec.PodCIDRs = has[0], has
		}
		return n
	}
	cases := []struct {
		node *corev1.Node
		want string
	}{
		{node("whole", "", "10.244.0.0/24", "fd00::/64"), "[10.244.0.0/24 fd00::/64]"},
		{node("older", "", "10.244.1.0/24"), "[10.244.1.0/24 fd00:0:0:1::/64]"},
		{node("back", "10.244.7.0/24,fd00:0:0:3::/64"), "[10.244.7.0/24 fd00:0:0:3::/64]"},
		{node("new", ""), "[10.244.2.0/24 fd00:0:0:2::/64]"},
		{node("late", ""), "[10.244.3.0/24]"}, // the second network is full: it runs pods all the same
	}
	c := runtimetest.New(t, cases[0].node, cases[1].node, cases[2].node, cases[3].node, cases[4].node)
	added := map[string][]string{}
	ctl, err := New(c.Deps(), nil, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16"), netip.MustParsePrefix("fd00::/62")},
		func(_ context.Context, name string, _ types.UID, block netip.Prefix) error {
			added[name] = append(added[name], block.String())
			return nil
		})
	if err != nil {
		t.Fatal(err)
	}
	for _, x := range cases {
		n, err := c.CoreV1().Nodes().Get(t.Context(), x.node.Name, metav1.GetOptions{})
		if err := errors.Join(err, c.Informers.Core().V1().Nodes().Informer().GetIndexer().Add(n)); err != nil {
			t.Fatal(err)
		}
		if _, err := ctl.Reconcile(t.Context(), n.Name); err != nil {
			t.Fatal(err)
		}
		if n, err = c.CoreV1().Nodes().Get(t.Context(), n.Name, metav1.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(append(n.Spec.PodCIDRs, added[n.Name]...)); got != x.want {
			t.Errorf("%s has %s, want %s", n.Name, got, x.want)
		}
	}
}

// As after the restore of a snapshot of before the second family, under pods that have addresses of it.
func TestSecondBlocksAreTheSameInAnyOrder(t *testing.T) {
	for _, order := range [][]int{{0, 1, 5}, {5, 0, 1}} {
		c := &controller{}
		for _, network := range networks.Default(networks.IPv4, networks.IPv6).Pods {
			p, err := newPool(network, networks.BlockBits(network))
			if err != nil {
				t.Fatal(err)
			}
			c.pools = append(c.pools, p)
		}
		for _, i := range order {
			got, err := c.reserve(&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)}, Spec: corev1.NodeSpec{PodCIDR: fmt.Sprintf("10.244.%d.0/24", i)}})
			if want := netip.MustParsePrefix(fmt.Sprintf("fd00:10:244:%d::/64", i)); err != nil || got.String() != want.String() {
				t.Errorf("in the order %v: %s, %v; want %s", order, got, err, want)
			}
		}
	}
}

func TestPool_LargerPresetBlockIsNotGivenAway(t *testing.T) {
	p, err := newPool(netip.MustParsePrefix("10.244.0.0/22"), 24)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.occupy("large", netip.MustParsePrefix("10.244.0.0/23")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"10.244.2.0/24", "10.244.3.0/24"} {
		if got, err := p.take(want, netip.MustParsePrefix("10.244.1.0/24")); err != nil || got.String() != want {
			t.Errorf("got %v, %v, want %s", got, err, want)
		}
	}
	p.release("large")
	if got, err := p.take("last", netip.Prefix{}); err != nil || got.String() != "10.244.0.0/24" {
		t.Errorf("after the release: got %v, %v, want 10.244.0.0/24", got, err)
	}
}
