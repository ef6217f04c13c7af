package rules

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestRelease_KeepsEveryPolicyRule(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	manyRanges := netpolicy.Rule{AnyPort: true, Blocks: []netpolicy.Block{{CIDR: netip.MustParsePrefix("255.0.0.0/8")}, {CIDR: netip.MustParsePrefix("0.0.0.0/8")}}}
	for i := range 500 {
		manyRanges.Blocks = append(manyRanges.Blocks, netpolicy.Block{CIDR: netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(i >> 8), byte(i), 0}), 25)})
	}
	for seed := range uint64(5) {
		st := s.randomState(rand.New(rand.NewPCG(seed, 60)))
		st.Policies["test/ranges"] = &netpolicy.Policy{Ingress: []netpolicy.Rule{manyRanges}}
		st.Pods[s.A.Name].Ingress = append(st.Pods[s.A.Name].Ingress, "test/ranges")
		owner, err := netrules.NewOwner("")
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
			table, err := netrules.OpenProtectedTable(owner, f, Name)
			if err != nil {
				t.Fatal(err)
			}
			if err := table.Apply(t.Context(), (&Planner{Family: f, Bridge: "cni0"}).Plan(st)); err != nil {
				t.Fatal(err)
			}
		}
		want := nettest.RuleSet(t)
		if err := owner.Release(); err != nil {
			t.Fatal(err)
		}
		owner.Close()
		if got := nettest.RuleSet(t); len(want) != 2 || !slices.Equal(got, want) {
			t.Fatalf("with seed %d: got\n%s\nwant\n%s", seed, got, want)
		}
	}
}
