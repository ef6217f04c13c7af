package packetfilter

import (
	"errors"
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestFilter_CoversCephInExemptPods(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := nettest.NewStage(t)
	for _, h := range []*nettest.Host{s.B, s.Far, s.Node} {
		for _, port := range []int{3300, 6799, 6800, 7443, 7568, 7569} {
			h.Serve("tcp", port)
		}
	}
	for _, unknown := range []bool{false, true} {
		checkFlows(t, Rules{WholeHost: true, UnknownStorage: unknown, ExemptPods: addresses(s.B), TCPPorts: []uint16{7443}}, []flow{
			{s.Node, "10.244.1.3:6800", true}, {s.Node, "[fd00:244:1::3]:7568", true}, {s.Node, "10.244.1.3:3300", true},
			{s.Node, "172.30.0.1:6800", true}, {s.B, "10.244.2.2:6800", unknown}, {s.Far, "10.244.1.3:6800", false},
			{s.Node, "10.244.1.3:6799", false}, {s.Node, "10.244.1.3:7569", false},
			{s.Node, "10.244.2.2:7443", false}, {s.B, "10.244.2.2:7443", false},
		})
	}
}

func TestFilter_WholeHostKeepsRoutingAndIPsec(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	nettest.NewStage(t)
	install(t, Rules{Mode: Closed, WholeHost: true})
	for _, c := range []struct {
		name, network, address string
		want                   error
	}{
		{"OSPFv2", "ip4:89", "172.30.0.2", nil}, {"OSPFv3", "ip6:89", "fd00:30::2", nil}, {"VRRP", "ip4:112", "172.30.0.2", nil},
		{"BFD", "udp", "172.30.0.2:3784", nil}, {"multihop BFD", "udp", "[fd00:30::2]:4784", nil},
		{"IKE", "udp", "172.30.0.2:500", nil}, {"IKE through NAT", "udp", "172.30.0.2:4500", nil},
		{"another protocol", "ip4:253", "172.30.0.2", unix.EPERM}, {"another port", "udp", "172.30.0.2:2049", unix.EPERM},
	} {
		conn, err := net.Dial(c.network, c.address)
		must(t, err)
		if _, err := conn.Write(make([]byte, 24)); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
		must(t, conn.Close())
	}
}
