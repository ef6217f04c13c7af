package rules

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// fixture is a test network whose node has the rules of a State.
type fixture struct {
	*nettest.Stage
	t             *testing.T
	tables        map[*Planner]*netrules.Table
	pendingChecks *sync.WaitGroup // connection checks running in the background
}

func newFixture(t *testing.T) *fixture {
	s := &fixture{Stage: nettest.NewStage(t), t: t, tables: map[*Planner]*netrules.Table{}, pendingChecks: &sync.WaitGroup{}}
	if b, err := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-iptables"); err != nil || strings.TrimSpace(string(b)) != "1" {
		t.Fatalf("bridge-nf-call-iptables is %q (%v), want 1", b, err)
	}
	s.Client.IP6, s.Node.IP6 = "fd00:30::9", nettest.NodeIP6
	for _, p := range s.hosts() {
		for _, port := range []int{80, 81} {
			p.Serve("tcp", port)
			p.Serve("udp", port)
		}
	}
	s.Client.RouteBy(nettest.NodeIP, "10.244.1.0/24")
	s.Client.RouteBy(nettest.NodeIP6, "fd00:244:1::/64")
	for _, f := range []netrules.Family{netrules.IPv4, netrules.IPv6} {
		table, err := netrules.OpenTable(f, Name)
		if err != nil {
			t.Fatal(err)
		}
		s.tables[&Planner{Family: f, Bridge: "cni0"}] = table
		t.Cleanup(func() {
			s.pendingChecks.Wait()
			if err := errors.Join(table.Delete(), table.Close()); err != nil {
				t.Error(err)
			}
		})
	}
	return s
}

func (s *fixture) applyStateToKernel(st *netpolicy.State) {
	s.t.Helper()
	s.pendingChecks.Wait()
	for plan, table := range s.tables {
		if err := table.Apply(context.Background(), plan.Plan(st)); err != nil {
			s.t.Fatal(err)
		}
	}
}

// waitForConnection retries until a connection succeeds. Link-local addresses, which IPv6 routing needs, take a moment to become
// usable.
func (s *fixture) waitForConnection(from *nettest.Host, to string) nettest.Answer {
	s.t.Helper()
	var a nettest.Answer
	poll.UntilEqual(s.t, time.Minute, "the error of "+from.Name+" connecting to "+to, "", func() string {
		a = from.Ask("tcp", to)
		return a.Fail
	})
	return a
}

func (s *fixture) hosts() []*nettest.Host {
	return []*nettest.Host{s.A, s.B, s.C, s.Far, s.Client, s.Node}
}

// hostAddrs returns a host's addresses. For a pod it returns those in the State.
func (s *fixture) hostAddrs(st *netpolicy.State, h *nettest.Host) []netip.Addr {
	if p := st.Pods[h.Name]; p != nil {
		return p.Addrs
	}
	if h == s.Far {
		return []netip.Addr{addr(h.IP)}
	}
	return []netip.Addr{addr(h.IP), addr(h.IP6)}
}

// connectionsBetween returns the test connections between two hosts, in the IP families that both have.
func (s *fixture) connectionsBetween(st *netpolicy.State, from, to *nettest.Host) (out []netpolicy.Conn) {
	for _, src := range s.hostAddrs(st, from) {
		if from == s.Far { // The remote pod's address is a secondary one, so it is not the source.
			src = addr(nettest.RemoteIP)
		}
		for _, dst := range s.hostAddrs(st, to) {
			for i, proto := range []uint8{netpolicy.TCP, netpolicy.TCP, netpolicy.UDP, netpolicy.UDP} {
				if src.Is4() == dst.Is4() {
					out = append(out, netpolicy.Conn{From: src, To: dst, Protocol: proto, Port: uint16(80 + i%2), ToNode: to == s.Node})
				}
			}
		}
	}
	return out
}

// compareKernelWithModel connects between all pairs of hosts and fails if the kernel disagrees with Decide. It counts the kinds of
// outcome in seen.
func (s *fixture) compareKernelWithModel(st *netpolicy.State, seen map[string]int) {
	for _, from := range s.hosts() {
		for _, to := range s.hosts() {
			if from == to || from == s.Node || st.Pods[from.Name] == nil && st.Pods[to.Name] == nil {
				continue
			}
			for _, c := range s.connectionsBetween(st, from, to) {
				d := st.Decide(c)
				seen[fmt.Sprintf("IPv6 %v, to the node %v, allowed %v", c.To.Is6(), c.ToNode, d.Allowed())]++
				for _, v := range []netpolicy.Verdict{d.Egress, d.Ingress} {
					if v.By != nil {
						v.Before = append(v.Before, *v.By)
					}
					for _, r := range v.Before {
						seen[fmt.Sprintf("%q %q", r.Tier, r.Action)]++
					}
				}
				s.pendingChecks.Go(func() {
					if a := from.Ask(netpolicy.ProtocolName(c.Protocol), netip.AddrPortFrom(c.To, c.Port).String()); d.Allowed() != (a.Fail == "") {
						s.t.Errorf("%+v: got failure %q from the kernel, want %+v", c, a.Fail, d)
					}
				})
			}
		}
	}
	s.pendingChecks.Wait()
}

func addr(s string) netip.Addr { return netip.MustParseAddr(s) }

// randomState returns a random State for the fixture's pods.
func (s *fixture) randomState(r *rand.Rand) *netpolicy.State {
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{}, Policies: map[string]*netpolicy.Policy{}, Sets: map[string]*netpolicy.Set{}}
	coinFlip := func() bool { return r.IntN(2) == 0 }
	for i := range 4 {
		var members, named []netpolicy.Member
		if coinFlip() {
			members = append(members, netpolicy.Member{Addr: addr(nettest.RemoteIP)})
		}
		for _, h := range s.hosts() {
			for _, a := range s.hostAddrs(st, h) {
				if coinFlip() {
					members = append(members, netpolicy.Member{Addr: a})
				}
				if coinFlip() {
					named = append(named, netpolicy.Member{Addr: a, Protocol: netpolicy.TCP, Port: uint16(80 + r.IntN(2))})
				}
			}
		}
		st.Sets[fmt.Sprint("peers", i)], st.Sets[fmt.Sprint("named", i)] = netpolicy.NewSet(members...), netpolicy.NewSet(named...)
	}
	blocks := []netpolicy.Block{
		{CIDR: netip.MustParsePrefix("0.0.0.0/0"), Except: []netip.Prefix{netip.MustParsePrefix("10.244.1.0/30")}},
		{CIDR: netip.MustParsePrefix("172.30.0.0/24")},
		{CIDR: netip.MustParsePrefix("10.244.0.0/16"), Except: []netip.Prefix{netip.MustParsePrefix("10.244.1.4/32"), netip.MustParsePrefix("10.244.2.0/24")}},
		{CIDR: netip.MustParsePrefix("fd00:30::/64")},
		{CIDR: netip.MustParsePrefix("::/0"), Except: []netip.Prefix{netip.MustParsePrefix("fd00:244:1::3/128")}},
	}
	rules := func(actions ...netpolicy.Action) (out []netpolicy.Rule) {
		for range r.IntN(2 + len(actions)) {
			rule := netpolicy.Rule{Action: actions[r.IntN(len(actions))], Anyone: r.IntN(4) == 0, AnyPort: r.IntN(3) == 0}
			if !rule.Anyone {
				if coinFlip() {
					rule.Peers = fmt.Sprint("peers", r.IntN(5)) // The set peers4 does not exist.
				}
				for _, b := range blocks {
					if r.IntN(4) == 0 {
						rule.Blocks = append(rule.Blocks, b)
					}
				}
			}
			if !rule.AnyPort {
				switch r.IntN(4) {
				case 0:
					rule.Ports = []netpolicy.Ports{{Protocol: netpolicy.TCP}}
				case 1:
					rule.Ports = []netpolicy.Ports{{Protocol: netpolicy.UDP, First: 80, Last: 80}, {Protocol: netpolicy.TCP, First: 81, Last: 90}}
				case 2:
					rule.Named = []string{fmt.Sprint("named", r.IntN(4))}
				case 3:
					rule.Ports = []netpolicy.Ports{{Protocol: netpolicy.UDP, First: 1, Last: 65535}}
				}
			}
			out = append(out, rule)
		}
		return out
	}
	for i := range 5 {
		st.Policies[fmt.Sprint("test/p", i)] = &netpolicy.Policy{Ingress: rules(netpolicy.Accept), Egress: rules(netpolicy.Accept)}
	}
	names := append(slices.Sorted(maps.Keys(st.Policies)), "test/unknown")
	var cluster []string
	for i, tier := range []netpolicy.Tier{netpolicy.Admin, netpolicy.Admin, netpolicy.Baseline, netpolicy.Baseline} {
		all := []netpolicy.Action{netpolicy.Accept, netpolicy.Deny, netpolicy.Pass}
		cluster = append(cluster, fmt.Sprint("c", 9-i)) // Make the evaluation order differ from name order.
		st.Policies[cluster[i]] = &netpolicy.Policy{Tier: tier, Ingress: rules(all...), Egress: rules(all...)}
	}
	choose := func(of []string, oneIn int) []string {
		return slices.DeleteFunc(slices.Clone(of), func(string) bool { return r.IntN(oneIn) > 0 })
	}
	for _, h := range []*nettest.Host{s.A, s.B, s.C} {
		both := s.hostAddrs(st, h)
		has := [][]netip.Addr{both, both, both, both[:1], both[1:]}[r.IntN(5)]
		st.Pods[h.Name] = &netpolicy.Pod{Name: "test/" + h.Name, Addrs: has, Ingress: choose(names, 7), Egress: choose(names, 7), Cluster: choose(cluster, 2)}
	}
	return st
}

var seedCount = flag.Uint64("seeds", 10, "how many random States the kernel is compared with")

// The kernel agrees with Decide for random rules and IP families, regardless of the previous rules.
func TestRules_KernelMatchesModel(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	s.waitForConnection(s.Client, "["+s.A.IP6+"]:80")
	seen := map[string]int{}
	for seed := range *seedCount {
		st := s.randomState(rand.New(rand.NewPCG(seed, 14)))
		s.applyStateToKernel(st)
		if s.compareKernelWithModel(st, seen); t.Failed() {
			t.Fatalf("with seed %d", seed)
		}
	}
	t.Log(seen)
	if outcomes, rulings := 2*2*2, 3+1+3; len(seen) != outcomes+rulings {
		t.Error("the random rules did not cover every kind of outcome")
	}
}

// A Planner's caches must not affect the result, whichever part of the State changes.
func TestPlan_IncrementalEqualsFresh(t *testing.T) {
	s, r := newFixture(t), rand.New(rand.NewPCG(1, 14))
	format := func(c netrules.Content) string {
		all := map[string]any{}
		for name, set := range c.Sets {
			all["set "+name] = set.Elements
		}
		for name, chain := range c.Chains {
			all[name] = chain.Rules
		}
		return fmt.Sprintf("%q", all)
	}
	st, old := s.randomState(r), &Planner{Family: netrules.IPv6}
	for i := range 500 {
		u := netpolicy.Diff(st, s.randomState(r))
		u.Pods, u.Policies, u.Sets = randomSubset(r, u.Pods), randomSubset(r, u.Policies), randomSubset(r, u.Sets)
		st = st.After(u)
		if got, want := format(old.Plan(st)), format((&Planner{Family: netrules.IPv6}).Plan(st)); got != want {
			t.Fatalf("after %d changes\n%s\nwant\n%s", i, got, want)
		}
	}
}

func randomSubset[T any](r *rand.Rand, of map[string]T) map[string]T {
	for _, key := range slices.Sorted(maps.Keys(of)) {
		if r.IntN(10) > 0 {
			delete(of, key)
		}
	}
	return of
}
