package network

import (
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The rulesets reproduce what other programs install.
func TestFirewall_CoexistsWithForeignRules(t *testing.T) {
	for name, rules := range map[string]string{
		"iptables-persistent": `
			-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
			-A INPUT -i lo -j ACCEPT
			-A INPUT -j REJECT
			-A FORWARD -j REJECT`,
		"ufw with routed traffic rejected": `
			-P INPUT DROP
			-N ufw-before-forward
			-N ufw-reject-forward
			-A ufw-before-forward -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
			-A ufw-reject-forward -j REJECT
			-A FORWARD -j ufw-before-forward
			-A FORWARD -j ufw-reject-forward`,
		"Docker": `
			-P FORWARD DROP
			-N DOCKER
			-N DOCKER-USER
			-N DOCKER-ISOLATION-STAGE-1
			-N DOCKER-ISOLATION-STAGE-2
			-A FORWARD -j DOCKER-USER
			-A FORWARD -j DOCKER-ISOLATION-STAGE-1
			-A FORWARD -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
			-A FORWARD -o docker0 -j DOCKER
			-A FORWARD -i docker0 ! -o docker0 -j ACCEPT
			-A DOCKER-ISOLATION-STAGE-1 -i docker0 ! -o docker0 -j DOCKER-ISOLATION-STAGE-2
			-A DOCKER-ISOLATION-STAGE-1 -j RETURN
			-A DOCKER-ISOLATION-STAGE-2 -o docker0 -j DROP
			-A DOCKER-ISOLATION-STAGE-2 -j RETURN
			-A DOCKER-USER -j RETURN`,
	} {
		for _, variant := range []string{"nft", "legacy"} {
			t.Run(name+"/"+variant, func(t *testing.T) {
				t.Parallel()
				if _, err := os.Stat("/proc/net/ip6_tables_names"); err != nil && variant == "legacy" {
					t.Skip("this kernel has no legacy iptables loaded")
				}
				if variant == "legacy" {
					prerequisite.Root(t) // iptables-legacy locks a file in /run.
				}
				prerequisite.Programs(t, "iptables-"+variant)
				s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
				a, b := s.hosts[0], s.hosts[1]
				b.mustRunInside(removeRules) // On host b, the foreign rules are written before noded's.
				for _, h := range s.hosts {
					for _, f := range dualStack {
						// Allow ICMPv6 for neighbour discovery between the hosts.
						h.sh("%s-%s-restore -w -n <<-E\n*filter\n-A INPUT -i eth0 -p 58 -j ACCEPT%s\nCOMMIT\nE", iptablesCommand[f], variant, rules)
					}
					h.sync()
				}
				b.pod.serveSourceAddress(":8080")
				b.serveSourceAddress(dnsIP + ":53")
				b.pod.expectSourceAddress(dnsIP+":53", b.pod.ip[ipv4])
				b.serveSourceAddress(":6443") // The kubernetes Service sends pods to the hosts' own addresses.
				localPod := b.addPod()
				for _, f := range dualStack {
					for _, p := range []*pod{a.pod, localPod} {
						p.expectSourceAddress(joinHostPort(b.pod.ip[f], 8080), p.ip[f])
						p.expectSourceAddress(joinHostPort(b.ip[f], 6443), p.ip[f])
					}
				}
				counted := func() string { return a.sh("iptables-%s -w -v -S %s", variant, forwardChain) }
				if a.sync(); strings.Contains(strings.Split(counted(), "\n")[1], "-c 0 0") {
					t.Errorf("a sync without changes rewrote the rules:\n%s", counted())
				}
				a.mustRunInside(removeRules)
				if left := a.sh("iptables-%s-save; ip6tables-%[1]s-save", variant); strings.Contains(left, "TRIPOD") {
					t.Errorf("rules are left:\n%s", left)
				}
			})
		}
	}
}

func TestFirewall_RestoresFlushedOrShadowedRules(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
	a := s.hosts[0]
	lost := func() (is bool) {
		a.mustRunInside(func() error { is = slices.ContainsFunc(a.net.firewalls, (*firewall).lost); return nil })
		return is
	}
	expectRestored := func(what string) {
		t.Helper()
		if !lost() {
			t.Errorf("%s: the change was not detected", what)
		}
		if a.sync(); lost() {
			t.Errorf("%s: the rules were not restored", what)
		}
	}
	for _, line := range []string{"iptables -F FORWARD", "ip6tables -F " + inputChain, "ip6tables -I FORWARD -j DROP", "iptables -A FORWARD -p tcp --dport 25 -j REJECT"} {
		a.sh("%s", line)
		expectRestored(line)
	}
	s.externalHost.serveSourceAddress(":25")
	if _, err := a.pod.observedSource(joinHostPort(hostIP(ipv4, externalHostNumber), 25)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("port rejected by the operator's later rule: got %v, want ECONNREFUSED", err)
	}
	s.externalHost.serveSourceAddress(":8080")
	for what, flush := range map[string]func(*nftables.Conn){
		"nft flush ruleset": (*nftables.Conn).FlushRuleset, // Debian's nftables.service runs this first.
		"nft flush table": func(c *nftables.Conn) {
			c.FlushTable(&nftables.Table{Family: nftables.TableFamilyIPv6, Name: natTable})
		},
	} {
		a.mustRunInside(func() error { c := &nftables.Conn{}; flush(c); return c.Flush() })
		expectRestored(what)
		for _, f := range dualStack {
			a.pod.expectSourceAddress(joinHostPort(hostIP(f, externalHostNumber), 8080), a.ip[f])
		}
	}
}

// A UDP flow keeps the NAT decision of its first datagram for as long as it is active.
func TestFirewall_FlushesUnmasqueradedUDPFlows(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t)
	a := s.hosts[0]
	a.sh("nft 'flush ruleset; table inet theirs { chain c { type filter hook input priority 0; ct state established accept; }; }'")
	flow := func(to *netNS, ip string) (send func() (source string)) {
		var l net.PacketConn
		var c net.Conn
		to.mustRunInside(func() (err error) { l, err = net.ListenPacket("udp", joinHostPort(ip, 0)); return err })
		a.pod.mustRunInside(func() (err error) { c, err = net.Dial("udp", l.LocalAddr().String()); return err })
		t.Cleanup(func() { l.Close(); c.Close() })
		return func() string {
			_, wrote := c.Write([]byte("x"))
			set := l.SetDeadline(time.Now().Add(30 * time.Second))
			_, from, read := l.ReadFrom(make([]byte, 1))
			if err := errors.Join(wrote, set, read); err != nil {
				t.Fatalf("datagram to %s: %v", ip, err)
			}
			return from.(*net.UDPAddr).IP.String()
		}
	}
	leaving := map[family]func() string{}
	for _, f := range dualStack {
		s.externalHost.sh("ip route add %s via %s", a.podCIDR(f), a.ip[f]) // Add a return route, in case rp_filter is on.
		leaving[f] = flow(s.externalHost, hostIP(f, externalHostNumber))
		for _, send := range []func() string{leaving[f], flow(a.netNS, a.ip[f]), flow(s.hosts[1].netNS, s.hosts[1].ip[f]), flow(s.hosts[1].pod.netNS, s.hosts[1].pod.ip[f])} {
			if got := send(); got != a.pod.ip[f] {
				t.Fatalf("without rules: got source %s, want the pod's IP", got)
			}
		}
	}
	a.sync()
	for _, f := range dualStack {
		if left := a.sh("conntrack -L -p udp -s %s 2>/dev/null", a.pod.ip[f]); strings.Count(left, "\n") != 3 {
			t.Errorf("want the flows to nodes and to a pod, have:\n%s", left)
		}
		if got := leaving[f](); got != a.ip[f] {
			t.Errorf("datagrams still come from %s, want %s", got, a.ip[f])
		}
	}
}

func TestFirewall_UpgradesFirstReleaseRules(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	a.iptables("-P", "FORWARD", "DROP")
	want := a.runCommand("iptables", "-S")
	a.mustRunInside(removeRules)
	a.sh(`iptables -N TRIPOD-FORWARD
		iptables -A TRIPOD-FORWARD -s 10.244.0.0/16 -m comment --comment "tripod: from pods" -j ACCEPT
		iptables -A TRIPOD-FORWARD -d 10.244.0.0/16 -m comment --comment "tripod: to pods" -j ACCEPT
		iptables -A FORWARD -m comment --comment "tripod: pod network" -j TRIPOD-FORWARD`)
	a.mustRunInside(func() error {
		c := &nftables.Conn{}
		tab := c.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: natTable})
		ch := c.AddChain(&nftables.Chain{Name: natChain, Table: tab, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource})
		c.AddRule(&nftables.Rule{Table: tab, Chain: ch, Exprs: []expr.Any{&expr.Masq{FullyRandom: true}}})
		return c.Flush()
	})
	talk := a.pod.openEchoConnection(s.externalHost, hostIP(ipv4, externalHostNumber))
	a.restart(ipv4Only)
	talk()
	if got := a.runCommand("iptables", "-S"); got != want {
		t.Errorf("rules:\n%s\nwant:\n%s", got, want)
	}
	s.hosts[1].pod.serveSourceAddress(":8080")
	a.pod.expectSourceAddress("10.244.2.2:8080", "10.244.1.2")
}
