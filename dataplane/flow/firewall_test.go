package flow

import (
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// setChainPolicy sets a chain's policy in both IP families until the test ends, like `iptables -P`.
func (w *world) setChainPolicy(chain string, hook *nftables.ChainHook, p nftables.ChainPolicy) {
	c := &nftables.Conn{}
	for _, f := range families {
		c.AddChain(&nftables.Chain{Name: chain, Table: c.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamily(f)}),
			Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityFilter, Policy: &p})
	}
	if err := c.Flush(); err != nil {
		w.t.Fatal(err)
	}
	if p != nftables.ChainPolicyAccept {
		w.t.Cleanup(func() { w.setChainPolicy(chain, hook, nftables.ChainPolicyAccept) })
	}
}

// Docker and ufw set the policy DROP. Accepting unmasqueraded pod traffic is the job of the pod network, not of the
// dataplane.
func TestFirewall_DropPolicy(t *testing.T) {
	inEveryMode(t, func(w *world) {
		const p, health = dataplane.TCP, 31000
		w.setChainPolicy("FORWARD", nftables.ChainHookForward, nftables.ChainPolicyDrop)
		for _, f := range families {
			w := w.forFamily(f)
			s := w.service(p, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) {
				withLoadBalancer("192.0.2.20", 80)(s)
				s.NodePort, s.HealthCheckNodePort = nodePort, health
			})
			w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, nodePort), "", w.B)
			w.set(w.with(s, w.Far))
			w.expect(w.Client, p, w.hostPortInFamily("192.0.2.20", 80), "", w.Far)
			w.fails(w.A, p, w.hostPortInFamily(w.Far.IP, tcpPort), "timeout")
		}
		if w.mode == modes.IPVS { // In IPVS mode all Service traffic passes INPUT, which the operator must open.
			return
		}
		w.Node.ServeAt("tcp", nettest.NodeIP, health)
		w.setChainPolicy("INPUT", nftables.ChainHookInput, nftables.ChainPolicyDrop)
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, health), "", w.Node)
		w.service(p, 1, nil, nil)
		w.fails(w.Client, p, w.hostPortInFamily(nettest.NodeIP, health), "timeout")
	})
}

func TestFirewall_FlushedRulesAreRestored(t *testing.T) {
	w := newWorld(t, modes.NFTables)
	s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, nil)
	w.forFamily(dataplane.IPv6).set(s)
	before := len(nettest.Traces(t, w.mode))
	c := &nftables.Conn{}
	c.FlushRuleset()
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, 2*time.Minute, "the rules to be restored", func() bool { return len(nettest.Traces(t, w.mode)) == before })
	w.settled()
	for _, f := range families {
		w.expect(w.A, dataplane.TCP, w.forFamily(f).clusterIPAndPort(s), "", w.B)
	}
}

// A UDP flow whose first datagram missed DNAT stays untranslated as long as its conntrack entry is in use.
func TestFirewall_UDPFlowRecoversAfterFlush(t *testing.T) {
	inEveryMode(t, func(w *world) {
		s := w.service(dataplane.UDP, 1, []*nettest.Host{w.B}, nil)
		c := &nftables.Conn{} // Simulate a firewall reload. The firewall's own rules keep conntrack enabled.
		c.FlushRuleset()
		firewall := c.AddTable(&nftables.Table{Name: "theirs", Family: nftables.TableFamilyINet})
		c.AddRule(&nftables.Rule{Table: firewall, Chain: c.AddChain(&nftables.Chain{Name: "c", Table: firewall}),
			Exprs: []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}}})
		if err := c.Flush(); err != nil {
			w.t.Fatal(err)
		}
		socket := w.A.Open("udp", w.clusterIPAndPort(s))
		defer socket.Close()
		if socket.Say(); w.mode != modes.NFTables { // The other modes check for drift less often.
			w.dp.Resync()
		}
		poll.Until(w.t, 2*time.Minute, "an answer", func() bool { return socket.Say().Who == w.B.Name })
		if c.DelTable(firewall); c.Flush() != nil {
			w.t.Error("cannot delete the firewall's table")
		}
	})
}
