package rules

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// stateWithIsolatedPods returns a State in which the named policies isolate each host for ingress or egress.
func stateWithIsolatedPods(policies map[string]*netpolicy.Policy, ingress, egress map[*nettest.Host][]string) *netpolicy.State {
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{}, Policies: policies, Sets: map[string]*netpolicy.Set{}}
	pod := func(h *nettest.Host) *netpolicy.Pod {
		if st.Pods[h.Name] == nil {
			st.Pods[h.Name] = &netpolicy.Pod{Name: "test/" + h.Name, Addrs: []netip.Addr{addr(h.IP)}}
		}
		return st.Pods[h.Name]
	}
	for h, p := range ingress {
		pod(h).Ingress = p
	}
	for h, p := range egress {
		pod(h).Egress = p
	}
	return st
}

var denyAll = netpolicy.Rule{Action: netpolicy.Deny, Anyone: true, AnyPort: true}

// adminEgressState returns a State in which an Admin policy applies egress rules to a host.
func adminEgressState(h *nettest.Host, egress ...netpolicy.Rule) *netpolicy.State {
	st := stateWithIsolatedPods(map[string]*netpolicy.Policy{"c": {Tier: netpolicy.Admin, Egress: egress}}, map[*nettest.Host][]string{h: nil}, nil)
	st.Pods[h.Name].Cluster = []string{"c"}
	return st
}

// expectConnection checks a connection in the background, so that the timeouts of dropped connections overlap. The next apply
// waits for the result.
func (s *fixture) expectConnection(from *nettest.Host, to string, pass bool) {
	s.pendingChecks.Go(func() {
		if a := from.Ask("tcp", to); (a.Fail == "") != pass {
			s.t.Errorf("%s to %s: got failure %q, responder %q; want allowed: %v", from.Name, to, a.Fail, a.Who, pass)
		}
	})
}

func TestRules_ApplyToOpenConnections(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	deny := map[string]*netpolicy.Policy{"test/deny": {}}
	for name, st := range map[string]*netpolicy.State{
		"server ingress": stateWithIsolatedPods(deny, map[*nettest.Host][]string{s.B: {"test/deny"}}, nil),
		"client egress":  stateWithIsolatedPods(deny, nil, map[*nettest.Host][]string{s.A: {"test/deny"}}),
	} {
		for _, proto := range []string{"tcp", "udp"} {
			c := s.A.Open(proto, s.B.IP+":80")
			if a := c.Say(); a.Who != "b" {
				t.Fatalf("%s: %s before the policy: got %+v, want a response from b", name, proto, a)
			}
			s.applyStateToKernel(st)
			if a := c.Say(); a.Fail != "timeout" {
				t.Errorf("%s: %s with the policy: got %+v, want a timeout", name, proto, a)
			}
			s.applyStateToKernel(&netpolicy.State{})
			if a := c.Say(); a.Who != "b" {
				t.Errorf("%s: %s after removing the policy: got %+v, want a response from b", name, proto, a)
			}
		}
	}
}

func TestRules_AllowRepliesAndNodeTraffic(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	policies := map[string]*netpolicy.Policy{
		"test/deny":  {},
		"test/b-may": {Ingress: []netpolicy.Rule{{Blocks: []netpolicy.Block{{CIDR: netip.PrefixFrom(addr(s.B.IP), 32)}}, AnyPort: true}}},
	}
	s.applyStateToKernel(stateWithIsolatedPods(policies, map[*nettest.Host][]string{s.A: {"test/b-may", "test/deny"}}, map[*nettest.Host][]string{s.A: {"test/deny"}}))
	s.expectConnection(s.B, s.A.IP+":80", true) // Replies pass although all egress of a is denied.
	s.expectConnection(s.A, s.B.IP+":80", false)
	s.expectConnection(s.C, s.A.IP+":80", false)
	s.expectConnection(s.Far, s.A.IP+":80", false)
	s.expectConnection(s.Node, s.A.IP+":80", true) // The node's probes pass.
	s.Node.Serve("tcp", 90)
	s.expectConnection(s.A, nettest.NodeIP+":90", true)
	s.expectConnection(s.C, s.B.IP+":80", true) // No policy selects these pods.
}

// Policies apply to the endpoint's address, not the Service's. A pod can always reach itself.
func TestRules_MatchServiceEndpoints(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	running := []string{modes.NFTables, modes.IPTables}
	if _, err := os.Stat("/proc/net/ip_vs"); err == nil {
		running = append(running, modes.IPVS)
	}
	for _, mode := range running {
		t.Run(mode, func(t *testing.T) {
			s := newFixture(t)
			b, err := modes.Open(modes.Options{Mode: mode, Scheduler: "rr", Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(nettest.ClusterCIDR)}})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			defer func() {
				if err := b.Cleanup(context.Background()); err != nil {
					t.Error(err)
				}
			}()
			service := func(n byte, h *nettest.Host) *dataplane.Service {
				return &dataplane.Service{ID: dataplane.ID{Namespace: "test", Name: h.Name, Protocol: dataplane.TCP, Family: dataplane.IPv4},
					ClusterIP: netip.AddrFrom4([4]byte{10, 96, 0, n}), ServicePort: 8000, NodePort: 30000 + uint16(n),
					Endpoints: []dataplane.Endpoint{{Addr: netip.AddrPortFrom(addr(h.IP), 80), Ready: true, Serving: true, Local: h != s.Far}}}
			}
			if err := b.Sync(context.Background(), []*dataplane.Service{service(1, s.A), service(2, s.B), service(3, s.Far)}); err != nil {
				t.Fatal(err)
			}
			to := func(h *nettest.Host) netpolicy.Rule {
				return netpolicy.Rule{Blocks: []netpolicy.Block{{CIDR: netip.PrefixFrom(addr(h.IP), 32)}}, Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: 80, Last: 80}}}
			}
			s.applyStateToKernel(stateWithIsolatedPods(map[string]*netpolicy.Policy{"test/to-b": {Egress: []netpolicy.Rule{to(s.B)}}, "test/from-c": {Ingress: []netpolicy.Rule{to(s.C)}}},
				map[*nettest.Host][]string{s.A: {"test/from-c"}}, map[*nettest.Host][]string{s.A: {"test/to-b"}}))
			s.expectConnection(s.A, "10.96.0.2:8000", true)
			s.expectConnection(s.A, "10.96.0.3:8000", false)
			s.expectConnection(s.C, "10.96.0.1:8000", true)
			s.expectConnection(s.B, "10.96.0.1:8000", false)
			s.expectConnection(s.A, "10.96.0.1:8000", true)              // hairpin
			s.expectConnection(s.Node, "10.96.0.1:8000", true)           // from the node
			s.expectConnection(s.Client, nettest.NodeIP+":30001", false) // through a NodePort
			s.expectConnection(s.Client, nettest.NodeIP+":30002", true)

			// IPVS assigns Service addresses to the node, but traffic to them must not count as traffic to the node.
			s.Node.Serve("tcp", 53)
			s.applyStateToKernel(adminEgressState(s.A, to(s.B), denyAll))
			s.expectConnection(s.A, "10.96.0.2:8000", true)
			s.expectConnection(s.A, "10.96.0.3:8000", false)
			s.expectConnection(s.A, nettest.NodeIP+":80", false)
			s.expectConnection(s.A, nettest.NodeIP+":53", true)
			s.expectConnection(s.Node, s.A.IP+":80", true)
			s.pendingChecks.Wait()
		})
	}
}

func TestRules_PoliciesAreAdditive(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	st := stateWithIsolatedPods(map[string]*netpolicy.Policy{}, map[*nettest.Host][]string{s.B: nil}, nil)
	allow := func(n int, h *nettest.Host) {
		st = st.After(&netpolicy.Update{Any: true, Sets: map[string]*netpolicy.SetChange{fmt.Sprint("peers", n): {Add: []netpolicy.Member{{Addr: addr(h.IP)}}}}})
		s.applyStateToKernel(st)
	}
	for i := range 100 {
		name := fmt.Sprint("test/p", i)
		st.Policies[name] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: fmt.Sprint("peers", i), Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: uint16(80 + i%2)}}}}}
		st.Policies[name].Ingress[0].Ports[0].Last = uint16(80 + i%2)
		st.Sets[fmt.Sprint("peers", i)] = netpolicy.NewSet()
		st.Pods[s.B.Name].Ingress = append(st.Pods[s.B.Name].Ingress, name)
	}
	s.applyStateToKernel(st)
	s.expectConnection(s.A, s.B.IP+":80", false)
	allow(42, s.A)
	s.expectConnection(s.A, s.B.IP+":80", true)
	s.expectConnection(s.A, s.B.IP+":81", false)
	s.expectConnection(s.C, s.B.IP+":80", false)
	allow(43, s.C)
	s.expectConnection(s.C, s.B.IP+":80", false)
	s.expectConnection(s.C, s.B.IP+":81", true)
	allow(44, s.A)
	for _, n := range []int{42, 44} { // Pod a is allowed as long as any set contains it.
		st = st.After(&netpolicy.Update{Any: true, Sets: map[string]*netpolicy.SetChange{fmt.Sprint("peers", n): {Remove: []netpolicy.Member{{Addr: addr(s.A.IP)}}}}})
		s.applyStateToKernel(st)
		s.expectConnection(s.A, s.B.IP+":80", n == 42)
	}
	if c := (&Planner{Family: netrules.IPv4}).Plan(st); len(c.Chains) != 3 || len(c.Chains["pods/ingress-"+shortHash(strings.Join(st.Pods[s.B.Name].Ingress, " "))].Rules) > 4 {
		t.Errorf("got %d chains, want 3 with at most 4 rules for the pod: %+v", len(c.Chains), c.Chains)
	}
}

func TestPlan_EmptyWithoutIsolatedPods(t *testing.T) {
	p := Planner{Family: netrules.IPv4}
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{"a": {Name: "test/a", Addrs: []netip.Addr{addr("10.244.1.2")}}}, Policies: map[string]*netpolicy.Policy{"test/p": {}}}
	if c := p.Plan(st); len(c.Chains)+len(c.Sets) != 0 {
		t.Errorf("got %+v, want an empty table", c)
	}
}
