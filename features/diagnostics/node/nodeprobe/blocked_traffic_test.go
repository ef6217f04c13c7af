package nodeprobe

import (
	"context"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const (
	podIP, resolverIP, peerIP, otherNodeIP = "10.244.0.2", "10.96.0.10", "192.0.2.1", "192.0.2.2"
	ownBridgeIP, otherBridgeIP             = "10.244.0.1", "10.244.1.1"
)

func runShell(t *testing.T, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func dialAsPod(ctx context.Context, protocol, address string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(podIP)}}
	if protocol == "udp" {
		dialer.LocalAddr = &net.UDPAddr{IP: net.ParseIP(podIP)}
	}
	return dialer.DialContext(ctx, protocol, address)
}

// serveFirewallTargets runs cluster DNS, a peer and another node on the loopback interface of the test's namespace.
func serveFirewallTargets(t *testing.T) (*Prober, FirewallTargets) {
	for _, ip := range []string{podIP, resolverIP, peerIP, otherNodeIP, ownBridgeIP, otherBridgeIP} {
		runShell(t, "ip address add "+ip+"/32 dev lo")
	}
	listen := func(address string) net.Listener {
		l, err := net.Listen("tcp", address)
		must(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	answer := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := new(dns.Msg).SetReply(query)
		header := dns.RR_Header{Name: query.Question[0].Name, Rrtype: dns.TypeA, Class: dns.ClassINET}
		response.Answer = []dns.RR{&dns.A{Hdr: header, A: net.ParseIP("10.96.0.1")}}
		_ = w.WriteMsg(response)
	})
	packets, err := net.ListenPacket("udp", resolverIP+":53")
	must(t, err)
	t.Cleanup(func() { _ = packets.Close() })
	stream := listen(resolverIP + ":53")
	go func() { _ = dns.ActivateAndServe(nil, packets, answer) }()
	go func() { _ = dns.ActivateAndServe(stream, nil, answer) }()
	prober := New(Config{
		Node: "a", Network: fakeNetwork{}, Resolvers: []string{resolverIP}, Domain: "cluster.local", Log: discard,
		APIService:      func() netip.AddrPort { return netip.MustParseAddrPort("10.96.0.1:443") },
		HasIsolatedPods: func() bool { return false },
	})
	return prober, FirewallTargets{
		API:      netip.MustParseAddrPort(listen(peerIP + ":6443").Addr().String()),
		PodCIDRs: []netip.Prefix{netip.MustParsePrefix("10.244.0.0/24")},
		Nodes: []OtherNode{{
			Name: "b", API: netip.MustParseAddrPort(listen(otherNodeIP + ":10250").Addr().String()), PodCIDR: netip.MustParsePrefix("10.244.1.0/24"),
		}},
	}
}

func nftInputRule(rule string) string {
	return "nft 'table inet site { chain input { type filter hook input priority 0; " + rule + "; }; }'"
}

func TestBlockedTraffic_NamesOnlyRulesThatBreakWhatPodsNeed(t *testing.T) {
	prerequisite.Programs(t, "nft", "iptables-nft", "iptables-legacy")
	prerequisite.Root(t) // iptables-legacy locks a file in /run.
	const fromPods = "ip saddr 10.244.0.0/16 "
	for _, c := range []struct {
		name, firewall string
		want           []string
	}{
		{name: "DNS", firewall: nftInputRule("udp dport 53 drop"), want: []string{"cluster DNS", "inet site input handle 2"}},
		{name: "API", firewall: "iptables-nft -A INPUT -s 10.244.0.0/16 -p tcp --dport 6443 -j REJECT",
			want: []string{"API at 192.0.2.1:6443", "ip filter INPUT handle"}},
		{name: "OtherNode", firewall: "iptables-legacy -t raw -A OUTPUT -d 10.244.1.0/24 -j DROP; iptables-legacy -A INPUT -p tcp --dport 23 -j DROP",
			want: []string{"10.244.1.1 on b", "dropped meanwhile by the rule `iptables-legacy -t raw -A OUTPUT -d 10.244.1.0/24 -j DROP`:"}},
		// The route stands for the other node's firewall, which this host cannot see.
		{name: "OtherNodeHidesItsPorts",
			firewall: nftInputRule("tcp dport 25 drop") + "; ip address delete " + otherBridgeIP + "/32 dev lo; ip route add 10.244.1.0/24 dev lo",
			want:     []string{"may not reach the pods", "may have been dropped, without being counted", "the firewall of the host that was probed"}},
		{name: "UnrelatedPort", firewall: nftInputRule("tcp dport 25 drop")},
		{name: "PodsReachOnlyWhatTheyNeed", firewall: nftInputRule("ct state established accept; th dport { 53, 6443 } accept; " + fromPods + "drop")},
		{name: "OtherNodeOpensOnlyTheAPI", firewall: nftInputRule("ip daddr " + otherBridgeIP + " tcp dport != 6443 drop")},
		{name: "OtherNodeOpensOnlyTheKubeletAPI", firewall: nftInputRule("ip daddr " + otherBridgeIP + " tcp dport != 10250 drop")},
		{name: "PeerIsDown", firewall: nftInputRule("tcp dport 25 drop") + "; ip address delete " + peerIP + "/32 dev lo"},
		{name: "NodeIsDown", firewall: nftInputRule("ip daddr { " + otherNodeIP + ", " + otherBridgeIP + " } drop")},
	} {
		t.Run(c.name, func(t *testing.T) {
			if nettest.ParallelProcess(t) {
				return
			}
			prober, targets := serveFirewallTargets(t)
			runShell(t, c.firewall)
			got := prober.findBlockedTraffic(t.Context(), dialAsPod, targets, prober.readFirewall(t.Context()))
			if len(got) != min(len(c.want), 1) {
				t.Fatalf("got %v, want a warning with %q", got, c.want)
			}
			for _, want := range c.want {
				if !strings.Contains(got[0].Message, want) {
					t.Errorf("got %q, want %q in it", got[0].Message, want)
				}
			}
		})
	}
}

func TestBlockedTraffic_BlamesNoRuleForAWrongDNSAnswer(t *testing.T) {
	prerequisite.Programs(t, "nft")
	if nettest.ParallelProcess(t) {
		return
	}
	prober, targets := serveFirewallTargets(t)
	prober.cfg.APIService = func() netip.AddrPort { return netip.MustParseAddrPort("10.97.0.1:443") }
	runShell(t, nftInputRule("tcp dport 25 drop"))
	if got := prober.findBlockedTraffic(t.Context(), dialAsPod, targets, prober.readFirewall(t.Context())); len(got) > 0 {
		t.Errorf("got %v, want no warning", got)
	}
}

func TestBlockedTraffic_AttachesNoProbeWithoutAFirewall(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	prober, targets := serveFirewallTargets(t) // Its network panics at an attachment.
	if got := prober.BlockedTraffic(t.Context(), func() FirewallTargets { return targets }); len(got) > 0 {
		t.Errorf("got %v, want no warning", got)
	}
}
