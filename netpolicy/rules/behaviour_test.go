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
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/netpolicy"
	"github.com/tripod-cluster/tripod/netrules"
)

// isolate is a State in which the policies named isolate hosts; what they allow is in policies.
func isolate(policies map[string]*netpolicy.Policy, ingress, egress map[*nettest.Host][]string) *netpolicy.State {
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

// subject is a State in which a policy of the cluster has rules for a host's egress.
func subject(h *nettest.Host, egress ...netpolicy.Rule) *netpolicy.State {
	st := isolate(map[string]*netpolicy.Policy{"c": {Tier: netpolicy.Admin, Egress: egress}}, map[*nettest.Host][]string{h: nil}, nil)
	st.Pods[h.Name].Cluster = []string{"c"}
	return st
}

// expect asks beside the test, which so waits once for all that is dropped. The next apply waits for the answer.
func (s *site) expect(from *nettest.Host, to string, pass bool) {
	s.asked.Go(func() {
		if a := from.Ask("tcp", to); (a.Fail == "") != pass {
			s.t.Errorf("%s asking %s: %q from %q, want it to pass: %v", from.Name, to, a.Fail, a.Who, pass)
		}
	})
}

func TestAConnectionIsCutByANewPolicyAndGoesOnWithoutIt(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newSite(t)
	deny := map[string]*netpolicy.Policy{"test/deny": {}}
	for name, st := range map[string]*netpolicy.State{
		"ingress of who answers": isolate(deny, map[*nettest.Host][]string{s.B: {"test/deny"}}, nil),
		"egress of who asked":    isolate(deny, nil, map[*nettest.Host][]string{s.A: {"test/deny"}}),
	} {
		for _, proto := range []string{"tcp", "udp"} {
			c := s.A.Open(proto, s.B.IP+":80")
			if a := c.Say(); a.Who != "b" {
				t.Fatalf("%s: %s before: %+v", name, proto, a)
			}
			s.apply(st)
			if a := c.Say(); a.Fail != "timeout" {
				t.Errorf("%s: %s goes on: %+v", name, proto, a)
			}
			s.apply(&netpolicy.State{})
			if a := c.Say(); a.Who != "b" {
				t.Errorf("%s: %s without the policy: %+v", name, proto, a)
			}
		}
	}
}

func TestRepliesPassAndTheNodeReachesItsPods(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newSite(t)
	policies := map[string]*netpolicy.Policy{
		"test/deny":  {},
		"test/b-may": {Ingress: []netpolicy.Rule{{Blocks: []netpolicy.Block{{CIDR: netip.PrefixFrom(addr(s.B.IP), 32)}}, AnyPort: true}}},
	}
	s.apply(isolate(policies, map[*nettest.Host][]string{s.A: {"test/b-may", "test/deny"}}, map[*nettest.Host][]string{s.A: {"test/deny"}}))
	s.expect(s.B, s.A.IP+":80", true) // though a may ask nobody
	s.expect(s.A, s.B.IP+":80", false)
	s.expect(s.C, s.A.IP+":80", false)
	s.expect(s.Far, s.A.IP+":80", false)
	s.expect(s.Node, s.A.IP+":80", true) // probes
	s.Node.Serve("tcp", 90)
	s.expect(s.A, nettest.NodeIP+":90", true)
	s.expect(s.C, s.B.IP+":80", true) // no policy is about them
}

// A policy is about who answers, not about the Service's address; and a pod may always reach itself.
func TestServicesAreJudgedByTheirEndpoints(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	running := []string{modes.NFTables, modes.IPTables}
	if _, err := os.Stat("/proc/net/ip_vs"); err == nil {
		running = append(running, modes.IPVS)
	}
	for _, mode := range running {
		t.Run(mode, func(t *testing.T) {
			s := newSite(t)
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
			s.apply(isolate(map[string]*netpolicy.Policy{"test/to-b": {Egress: []netpolicy.Rule{to(s.B)}}, "test/from-c": {Ingress: []netpolicy.Rule{to(s.C)}}},
				map[*nettest.Host][]string{s.A: {"test/from-c"}}, map[*nettest.Host][]string{s.A: {"test/to-b"}}))
			s.expect(s.A, "10.96.0.2:8000", true)
			s.expect(s.A, "10.96.0.3:8000", false)
			s.expect(s.C, "10.96.0.1:8000", true)
			s.expect(s.B, "10.96.0.1:8000", false)
			s.expect(s.A, "10.96.0.1:8000", true)              // itself
			s.expect(s.Node, "10.96.0.1:8000", true)           // the node
			s.expect(s.Client, nettest.NodeIP+":30001", false) // by a node port
			s.expect(s.Client, nettest.NodeIP+":30002", true)

			// Where a Service's address is the node's, as with IPVS, it is not the node that is asked.
			s.Node.Serve("tcp", 53)
			s.apply(subject(s.A, to(s.B), denyAll))
			s.expect(s.A, "10.96.0.2:8000", true)
			s.expect(s.A, "10.96.0.3:8000", false)
			s.expect(s.A, nettest.NodeIP+":80", false)
			s.expect(s.A, nettest.NodeIP+":53", true)
			s.expect(s.Node, s.A.IP+":80", true)
			s.asked.Wait()
		})
	}
}

func TestManyPoliciesAllowWhatEachAllows(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newSite(t)
	st := isolate(map[string]*netpolicy.Policy{}, map[*nettest.Host][]string{s.B: nil}, nil)
	may := func(n int, h *nettest.Host) {
		st = st.After(&netpolicy.Update{Any: true, Sets: map[string]*netpolicy.SetChange{fmt.Sprint("peers", n): {Add: []netpolicy.Member{{Addr: addr(h.IP)}}}}})
		s.apply(st)
	}
	for i := range 100 {
		name := fmt.Sprint("test/p", i)
		st.Policies[name] = &netpolicy.Policy{Ingress: []netpolicy.Rule{{Peers: fmt.Sprint("peers", i), Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: uint16(80 + i%2)}}}}}
		st.Policies[name].Ingress[0].Ports[0].Last = uint16(80 + i%2)
		st.Sets[fmt.Sprint("peers", i)] = netpolicy.NewSet()
		st.Pods[s.B.Name].Ingress = append(st.Pods[s.B.Name].Ingress, name)
	}
	s.apply(st)
	s.expect(s.A, s.B.IP+":80", false)
	may(42, s.A)
	s.expect(s.A, s.B.IP+":80", true)
	s.expect(s.A, s.B.IP+":81", false)
	s.expect(s.C, s.B.IP+":80", false)
	may(43, s.C)
	s.expect(s.C, s.B.IP+":80", false)
	s.expect(s.C, s.B.IP+":81", true)
	may(44, s.A)
	for _, n := range []int{42, 44} { // it may while any of them says so
		st = st.After(&netpolicy.Update{Any: true, Sets: map[string]*netpolicy.SetChange{fmt.Sprint("peers", n): {Remove: []netpolicy.Member{{Addr: addr(s.A.IP)}}}}})
		s.apply(st)
		s.expect(s.A, s.B.IP+":80", n == 42)
	}
	if c := (&Planner{Family: netrules.IPv4}).Plan(st); len(c.Chains) != 3 || len(c.Chains["pods/ingress-"+digest(strings.Join(st.Pods[s.B.Name].Ingress, " "))].Rules) > 4 {
		t.Errorf("a packet passes %d chains, %+v", len(c.Chains), c.Chains)
	}
}

func TestWithoutAnIsolatedPodThereAreNoRules(t *testing.T) {
	p := Planner{Family: netrules.IPv4}
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{"a": {Name: "test/a", Addrs: []netip.Addr{addr("10.244.1.2")}}}, Policies: map[string]*netpolicy.Policy{"test/p": {}}}
	if c := p.Plan(st); len(c.Chains)+len(c.Sets) != 0 {
		t.Errorf("%+v", c)
	}
}
