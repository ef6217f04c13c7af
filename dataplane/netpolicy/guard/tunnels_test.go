package guard

import (
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func ingressFrom(cidr string, except ...string) *netpolicy.Update {
	block := netpolicy.Block{CIDR: netip.MustParsePrefix(cidr)}
	for _, e := range except {
		block.Except = append(block.Except, netip.MustParsePrefix(e))
	}
	u := defaultDeny("b")
	u.Policies["test/deny"].Ingress = []netpolicy.Rule{{AnyPort: true, Blocks: []netpolicy.Block{block}}}
	return u
}

func TestIPBlock_TunnelAddressIsTreatedAsNodeAddress(t *testing.T) {
	node, tunnel, pod := netip.MustParseAddr("192.0.2.12"), netip.MustParseAddr("10.244.2.0"), netip.MustParseAddr("10.244.1.2")
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	l.SetTunnelSources(map[netip.Addr]netip.Addr{node: tunnel})
	l.Update(defaultDeny("b"))
	mustAdmitPod(t, l, "b", []netip.Addr{pod})
	for _, tc := range []struct {
		name   string
		policy *netpolicy.Update
		from   netip.Addr
		want   bool
	}{
		{"the hosts' network admits the node", ingressFrom("192.0.2.0/24"), tunnel, true},
		{"it does not admit the node's pods", ingressFrom("192.0.2.0/24"), tunnel.Next().Next(), false},
		{"another network does not admit the node", ingressFrom("198.51.100.0/24"), tunnel, false},
		{"an exception for the hosts holds", ingressFrom("0.0.0.0/0", "192.0.2.0/24"), tunnel, false},
		{"an exception for the pods spares the node", ingressFrom("0.0.0.0/0", "10.244.0.0/16"), tunnel, true},
		{"a block of the tunnel address still admits it", ingressFrom("10.244.2.0/32"), tunnel, true},
	} {
		l.Update(tc.policy)
		if got := l.Decide(netpolicy.Conn{From: tc.from, To: pod, Protocol: netpolicy.TCP, Port: 80}).Allowed(); got != tc.want {
			t.Errorf("%s: got allowed %v, want %v", tc.name, got, tc.want)
		}
	}
}

// Pod A stands in for the tunnel address of a node.
func TestIPBlock_TunnelAddressesAreInKernelRules(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	s.B.Serve("tcp", 80)
	l := startGuard(t, filepath.Join(t.TempDir(), "policies.json"), nil)
	l.Update(ingressFrom("198.51.100.0/24"))
	mustAdmitPod(t, l, "b", hostAddrs(s.B))
	l.SetTunnelSources(map[netip.Addr]netip.Addr{netip.MustParseAddr("198.51.100.12"): hostAddrs(s.A)[0]})
	poll.Until(t, time.Minute, "the new rules", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.appliedGeneration == l.generation
	})
	if a := s.A.Ask("tcp", s.B.IP+":80"); a.Fail != "" {
		t.Errorf("got %+v, want a connection", a)
	}
}
