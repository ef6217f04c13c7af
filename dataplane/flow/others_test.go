package flow

import (
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
)

// policy does what `iptables -P` does, and ip6tables, until the test ends.
func (w *world) policy(chain string, hook *nftables.ChainHook, p nftables.ChainPolicy) {
	c := &nftables.Conn{}
	for _, f := range families {
		c.AddChain(&nftables.Chain{Name: chain, Table: c.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamily(f)}),
			Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: nftables.ChainPriorityFilter, Policy: &p})
	}
	if err := c.Flush(); err != nil {
		w.t.Fatal(err)
	}
	if p != nftables.ChainPolicyAccept {
		w.t.Cleanup(func() { w.policy(chain, hook, nftables.ChainPolicyAccept) })
	}
}

// As Docker and ufw have it. What pods send and get unmasqueraded is the pod network's to accept.
func TestBesideAFirewallThatDrops(t *testing.T) {
	inEveryMode(t, func(w *world) {
		const p, health = dataplane.TCP, 31000
		w.policy("FORWARD", nftables.ChainHookForward, nftables.ChainPolicyDrop)
		for _, f := range families {
			w := w.of(f)
			s := w.service(p, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) {
				balancer("192.0.2.20", 80)(s)
				s.NodePort, s.HealthCheckNodePort = nodePort, health
			})
			w.expect(w.Client, p, w.at(nettest.NodeIP, nodePort), "", w.B)
			w.set(w.with(s, w.Far))
			w.expect(w.Client, p, w.at("192.0.2.20", 80), "", w.Far)
			w.fails(w.A, p, w.at(w.Far.IP, tcpPort), "timeout")
		}
		if w.mode == modes.IPVS { // all its Services come by INPUT, which the operator has to open
			return
		}
		w.Node.ServeAt("tcp", nettest.NodeIP, health)
		w.policy("INPUT", nftables.ChainHookInput, nftables.ChainPolicyDrop)
		w.expect(w.Client, p, w.at(nettest.NodeIP, health), "", w.Node)
		w.service(p, 1, nil, nil)
		w.fails(w.Client, p, w.at(nettest.NodeIP, health), "timeout")
	})
}

func TestAFlushedRuleSetComesBack(t *testing.T) {
	w := newWorld(t, modes.NFTables)
	s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, nil)
	w.of(dataplane.IPv6).set(s)
	before := len(nettest.Traces(t, w.mode))
	c := &nftables.Conn{}
	c.FlushRuleset()
	if err := c.Flush(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, 2*time.Minute, "the rules", func() bool { return len(nettest.Traces(t, w.mode)) == before })
	w.settled()
	for _, f := range families {
		w.expect(w.A, dataplane.TCP, w.of(f).cluster(s), "", w.B)
	}
}

// A flow that was not translated at its first datagram never is, for as long as more come.
func TestDatagramsThatBeganWhileTheRulesWereGoneFindTheirService(t *testing.T) {
	inEveryMode(t, func(w *world) {
		s := w.service(dataplane.UDP, 1, []*nettest.Host{w.B}, nil)
		c := &nftables.Conn{} // as a firewall is reloaded: its own rules keep connections tracked
		c.FlushRuleset()
		theirs := c.AddTable(&nftables.Table{Name: "theirs", Family: nftables.TableFamilyINet})
		c.AddRule(&nftables.Rule{Table: theirs, Chain: c.AddChain(&nftables.Chain{Name: "c", Table: theirs}),
			Exprs: []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}}})
		if err := c.Flush(); err != nil {
			w.t.Fatal(err)
		}
		socket := w.A.Open("udp", w.cluster(s))
		defer socket.Close()
		if socket.Say(); w.mode != modes.NFTables { // they look less often
			w.dp.Resync()
		}
		poll.Until(w.t, 2*time.Minute, "an answer", func() bool { return socket.Say().Who == w.B.Name })
		if c.DelTable(theirs); c.Flush() != nil {
			w.t.Error("the firewall's table stays")
		}
	})
}
