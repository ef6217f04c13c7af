package flow

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"testing"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// A hostPort rule matches every local address, which in IPVS mode includes the addresses of Services (CVE-2019-9946).
func TestHostPort_DoesNotCaptureServiceTraffic(t *testing.T) {
	inEveryMode(t, func(w *world) {
		s := w.service(dataplane.TCP, 1, []*nettest.Host{w.B}, func(s *dataplane.Service) {
			withLoadBalancer("192.0.2.20", 80)(s)
			s.NodePort = nodePort
		})
		w.appendHostPortRule(w.A)
		w.expect(w.Client, dataplane.TCP, w.hostPortInFamily(nettest.NodeIP, 80), "", w.A)
		w.expect(w.A, dataplane.TCP, w.clusterIPAndPort(s), "", w.B)
		w.expect(w.Client, dataplane.TCP, w.hostPortInFamily("192.0.2.20", 80), "", w.B)
		w.expect(w.Client, dataplane.TCP, w.hostPortInFamily(nettest.NodeIP, nodePort), "", w.B)

		w.set(w.with(s))
		w.fails(w.B, dataplane.TCP, w.clusterIPAndPort(s), "refused")
		if w.mode == "ipvs" { // In the other modes the address is not local, and the test node has no route to it.
			w.fails(w.Client, dataplane.TCP, w.hostPortInFamily("192.0.2.20", 80), "refused")
		}
	})
}

// appendHostPortRule sends every port of the node's local addresses to a pod until the test ends. The rule is at the end of
// the nat table's PREROUTING chain, where the portmap plugin puts its own.
func (w *world) appendHostPortRule(pod *nettest.Host) {
	c := &nftables.Conn{}
	table := c.AddTable(&nftables.Table{Name: "nat", Family: nftables.TableFamilyIPv4})
	chain := c.AddChain(&nftables.Chain{Name: "PREROUTING", Table: table,
		Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest})
	c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: []expr.Any{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Register: 1, Op: expr.CmpOpEq, Data: binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)},
		&expr.Immediate{Register: 1, Data: netip.MustParseAddr(pod.IP).AsSlice()},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, tcpPort)},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
	}})
	if err := c.Flush(); err != nil {
		w.t.Fatal(err)
	}
	rules, err := c.GetRules(table, chain)
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		if err := errors.Join(c.DelRule(rules[len(rules)-1]), c.Flush()); err != nil {
			w.t.Errorf("delete the hostPort rule: %v", err)
		}
	})
}
