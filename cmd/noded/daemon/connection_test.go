package daemon

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
)

func TestCutProtocol_KeepsPodNames(t *testing.T) {
	for to, want := range map[string][2]string{
		"shop/db:5432":     {"shop/db:5432", ""},
		"shop/db:53/udp":   {"shop/db:53", "udp"},
		"10.0.0.1:80/SCTP": {"10.0.0.1:80", "SCTP"},
		"[fd00::1]:80":     {"[fd00::1]:80", ""},
		"[fd00::1]:80/tcp": {"[fd00::1]:80", "tcp"},
		"db:5432":          {"db:5432", ""},
	} {
		if rest, proto, _ := cutProtocol(to); rest != want[0] || proto != want[1] {
			t.Errorf("%s: got %q and %q, want %q", to, rest, proto, want)
		}
	}
}

func TestEvaluateConnection_DualStack(t *testing.T) {
	at := func(n string) []netip.Addr {
		return []netip.Addr{netip.MustParseAddr("fd00::" + n), netip.MustParseAddr("10.0.0." + n)}
	}
	node, web, db := at("1"), at("2"), at("3")
	st := &netpolicy.State{
		Pods: map[string]*netpolicy.Pod{"web": {Name: "shop/web", Addrs: web, Cluster: []string{"old"}}, "db": {Name: "shop/db", Addrs: db}},
		Policies: map[string]*netpolicy.Policy{"old": {Tier: netpolicy.Admin, Priority: 7, Egress: []netpolicy.Rule{
			{Name: "no-six", Action: netpolicy.Deny, AnyPort: true, Blocks: []netpolicy.Block{{CIDR: netip.MustParsePrefix("::/0")}}},
		}}},
	}
	for _, x := range []struct {
		from, to []netip.Addr
		allowed  bool
		wantLine string
	}{
		{web, db, false, `IPv6: egress of shop/web: forbidden by ClusterNetworkPolicy old (tier Admin, priority 7), egress rule 1 "no-six"`},
		{web, db[1:], true, "egress of shop/web: allowed"},
		{db, web, true, "egress of shop/db: allowed"},
		{web, node[:1], false, "egress of shop/web: forbidden"},
		{node, web, true, "a node always"},
		{web[:1], db[1:], false, "[fd00::2] and [10.0.0.3] have no IP family in common"},
	} {
		c, err := evaluateConnection(netpolicy.Conn{Protocol: netpolicy.TCP, Port: 80}, x.from, x.to, func(a netip.Addr) bool { return slices.Contains(node, a) },
			func(c netpolicy.Conn) *netpolicy.Decision { return new(st.Decide(c)) })
		if c.Allowed != x.allowed || !slices.ContainsFunc(append(c.Why, fmt.Sprint(err)), func(l string) bool { return strings.HasPrefix(l, x.wantLine) }) {
			t.Errorf("%v to %v: got %+v, %v, want allowed=%t and %q", x.from, x.to, c, err, x.allowed, x.wantLine)
		}
	}
}

func TestCurrentPodAddresses_RejectsFinishedPods(t *testing.T) {
	want := []netip.Addr{netip.MustParseAddr("10.0.0.2")}
	for phase, finished := range map[v1.PodPhase]bool{v1.PodPending: false, v1.PodRunning: false, v1.PodSucceeded: true, v1.PodFailed: true} {
		got, err := currentPodAddresses(&v1.Pod{Status: v1.PodStatus{Phase: phase, PodIPs: []v1.PodIP{{IP: "10.0.0.2"}}}})
		if finished && (err == nil || !strings.Contains(err.Error(), "has finished")) {
			t.Errorf("%s: got %v and %v, want an error that says that the pod has finished", phase, got, err)
		}
		if !finished && (err != nil || !slices.Equal(got, want)) {
			t.Errorf("%s: got %v and %v, want %v", phase, got, err, want)
		}
	}
}
