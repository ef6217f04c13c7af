package iptables

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/nftables"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

var (
	balancingRule = regexp.MustCompile(`^-A (KUBE-SV[CL]-\w+) `)
	probability   = regexp.MustCompile(` -m statistic --mode random --probability \S+`)
)

// canonical is sorted for rules that updates have written. It forgets which endpoint has which position in a Service's
// chain, but keeps the probability of each position and the positions of the chain's other rules.
func canonical(saved string) string {
	var out []string
	positions := map[string]int{}
	for line := range strings.SplitSeq(saved, "\n") {
		m := balancingRule.FindStringSubmatch(line)
		if m == nil {
			out = append(out, line)
			continue
		}
		positions[m[1]]++
		position := fmt.Sprint(m[1], " rule ", positions[m[1]], ":")
		if strings.Contains(line, " -> ") && !strings.Contains(line, "--rcheck") {
			out = append(out, position+probability.FindString(line), probability.ReplaceAllString(line, ""))
		} else {
			out = append(out, position+line)
		}
	}
	return sorted(strings.Join(out, "\n"))
}

// withEndpointChange returns a copy of s in which one endpoint was added, removed or replaced.
func withEndpointChange(r *rand.Rand, s *dataplane.Service, added dataplane.Endpoint) *dataplane.Service {
	changed := *s
	changed.Endpoints = slices.Clone(s.Endpoints)
	add, remove := true, len(s.Endpoints) > 4 && r.IntN(3) > 0
	if remove {
		i := r.IntN(len(s.Endpoints))
		changed.Endpoints, add = slices.Delete(changed.Endpoints, i, i+1), r.IntN(2) == 0
	}
	if add {
		changed.Endpoints = append(changed.Endpoints, added)
	}
	slices.SortFunc(changed.Endpoints, func(a, b dataplane.Endpoint) int { return a.Addr.Compare(b.Addr) })
	return &changed
}

// numberedEndpoint returns a remote endpoint with a random address and a port that is unique to n.
func numberedEndpoint(r *rand.Rand, n int) dataplane.Endpoint {
	return dataplane.Endpoint{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(198 + r.IntN(14)), 9, 9}), uint16(1+n)), Ready: true}
}

func TestUpdate_EndpointChangesMatchFullWrite(t *testing.T) {
	r, b := rand.New(rand.NewPCG(3, 3)), open(t)
	for round := range 25 {
		s := randomService(r, round)
		sync(t, b, s)
		for n := range 1 + r.IntN(40) {
			added := numberedEndpoint(r, n)
			added.Local = r.IntN(2) == 0
			if s = withEndpointChange(r, s, added); r.IntN(3) > 0 { // Some updates have several changes.
				must(t, b.Update(t.Context(), []*dataplane.Service{s}))
			}
		}
		must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		expectIntact(t, b, fmt.Sprint("round ", round), true)
		got, restarted := saved(t), open(t)
		if sync(t, restarted, s); restarted.Mended() {
			t.Errorf("round %d: a restart changed the rules, want no writes", round)
		}
		must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
		must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		if want := saved(t); canonical(got) != canonical(want) {
			t.Fatalf("round %d: got\n%s\nwant\n%s", round, got, want)
		}
	}
}

func TestUpdate_EndpointChangeWritesAtMostOneRule(t *testing.T) {
	r, b, s := rand.New(rand.NewPCG(4, 4)), open(t), remoteService(0)
	c, err := nftables.New(nftables.AsLasting())
	must(t, err)
	defer func() { must(t, c.CloseLasting()) }()
	seen := map[uint64]bool{}
	countNewRules := func() int {
		rules, err := c.GetRules(&nftables.Table{Name: nat, Family: nftables.TableFamilyIPv4}, &nftables.Chain{Name: namesOf(s).svc})
		must(t, err)
		if want := 1 + len(s.Endpoints); len(rules) != want {
			t.Fatalf("got %d rules, want %d", len(rules), want)
		}
		before := len(seen)
		for _, rule := range rules {
			seen[rule.Handle] = true
		}
		return len(seen) - before
	}
	sync(t, b, s)
	countNewRules()
	for n := range 60 {
		if s = withEndpointChange(r, s, numberedEndpoint(r, n)); n%10 == 9 { // The change happens during a restart.
			b = open(t)
			sync(t, b, s)
		} else {
			must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		}
		if got := countNewRules(); got > 1 {
			t.Errorf("change %d: got %d new rules, want at most 1", n, got)
		}
	}
}

func TestUpdate_RepairsTheChangedChain(t *testing.T) {
	b, s, changed := open(t), remoteService(0), remoteService(0)
	changed.Endpoints = changed.Endpoints[1:]
	chain := namesOf(s).svc
	sync(t, b, changed)
	want := saved(t)
	for _, harm := range [][]string{{"-F", chain}, {"-D", chain, "11"}, {"-A", chain, "-j", "RETURN"}, {"-R", chain, "5", "-j", "RETURN"}} {
		sync(t, b, s)
		run(t, "iptables-nft", append([]string{"-t", nat}, harm...)...)
		must(t, b.Update(t.Context(), []*dataplane.Service{changed}))
		if got := saved(t); canonical(got) != canonical(want) {
			t.Errorf("after iptables %v: got\n%s\nwant\n%s", harm, got, want)
		}
	}
}

func TestUpdate_EndpointChangesDropNoConnection(t *testing.T) {
	stage := nettest.NewStage(t)
	var all []dataplane.Endpoint
	for port := 8080; port < 8086; port++ {
		stage.Far.Serve("tcp", port)
		all = append(all, endpoints(fmt.Sprint(stage.Far.IP, ":", port))...)
	}
	without := func(i int) *dataplane.Service {
		s := web()
		s.Endpoints = slices.Delete(slices.Clone(all), i%len(all), i%len(all)+1)
		return s
	}
	b, done := open(t), make(chan error, 1)
	sync(t, b, without(0))
	go func() {
		defer close(done)
		for i := range 60 {
			if err := b.Update(t.Context(), []*dataplane.Service{without(i)}); err != nil {
				done <- err
				return
			}
		}
	}()
	for {
		if a := stage.A.Ask("tcp", web().VirtualAddrs()[0].String()); a.Who != stage.Far.Name {
			t.Errorf("got %+v, want an answer from %s", a, stage.Far.Name)
		}
		select {
		case err := <-done:
			must(t, err)
			return
		default:
		}
	}
}
