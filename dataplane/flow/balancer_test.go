package flow

import (
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// hostServerPort is the base port of servers that run on the node itself.
const hostServerPort = 9

// loadBalancerScenarios cover a LoadBalancer IP that is assigned to this node, as package announce does.
var loadBalancerScenarios = []scenario{
	{name: "assigned LoadBalancer IP is reachable from outside, the node and pods", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.assignNodeIP(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, withLoadBalancer(a, port))
		w.expect(w.Client, p, w.hostPortInFamily(a, port), nettest.Gateway, w.B)
		w.expect(w.Node, p, w.hostPortInFamily(a, port), "", w.B)
		w.expect(w.A, p, w.hostPortInFamily(a, port), "", w.B)
		w.expect(w.B, p, w.hostPortInFamily(a, port), "", w.B)
		w.set(w.with(s, w.Far))
		w.expect(w.Client, p, w.hostPortInFamily(a, port), nettest.NodeIP, w.Far)
	}},
	{name: "LoadBalancer IP with policy Local preserves the client IP and uses local endpoints", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.assignNodeIP(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, func(s *dataplane.Service) {
			withLoadBalancer(a, port)(s)
			s.ExternalLocal = true
		})
		for range 4 {
			w.expect(w.Client, p, w.hostPortInFamily(a, port), nettest.ClientIP, w.B)
		}
		w.set(w.with(s, w.Far)) // No local endpoint: the IP is about to move to a node that has one.
		w.fails(w.Client, p, w.hostPortInFamily(a, port), "timeout")
	}},
	{name: "assigned LoadBalancer IP allows only its source ranges", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.assignNodeIP(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) {
			withLoadBalancer(a, port)(s)
			s.SourceRanges = []netip.Prefix{netip.MustParsePrefix(nettest.ClientIP + "/32")}
		})
		w.expect(w.Client, p, w.hostPortInFamily(a, port), nettest.Gateway, w.B)
		w.unanswered(w.A, p, w.hostPortInFamily(a, port))
		closed := *s
		closed.SourceRanges = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		w.set(&closed)
		w.unanswered(w.Client, p, w.hostPortInFamily(a, port))
		w.expect(w.Node, p, w.hostPortInFamily(a, port), "", w.B) // The node uses the LoadBalancer IP as its source address.
	}},
	{name: "LoadBalancer IP exposes only its Service ports", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.assignNodeIP(n)
		port, own := 1000+uint16(n), uint16(hostServerPort+n)
		w.Node.ServeAt(p.String(), a, int(own))
		w.Node.ServeAt(p.String(), w.ipInFamily(nettest.NodeIP), int(own))
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, own), "", w.Node)
		s := w.service(p, n, []*nettest.Host{w.B}, withLoadBalancer(a, port))
		other := w.service(p, n+1, []*nettest.Host{w.C}, func(s *dataplane.Service) { s.NodePort = nodePortOf(n) })
		w.expect(w.Client, p, w.hostPortInFamily(a, port), "", w.B)
		if !w.Client.Pings(a) {
			w.t.Error("ping of the LoadBalancer IP: got no reply, want one")
		}
		for _, from := range []*nettest.Host{w.Client, w.A} {
			w.fails(from, p, w.hostPortInFamily(a, own), "refused")
			w.fails(from, p, w.hostPortInFamily(a, other.NodePort), "refused")
		}
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, own), "", w.Node)
		w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, other.NodePort), "", w.C)
		w.remove(s) // The IP is now an ordinary address of the node.
		w.expect(w.Client, p, w.hostPortInFamily(a, own), "", w.Node)
	}},
	{name: "Services share a LoadBalancer IP", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.assignNodeIP(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, withLoadBalancer(a, port))
		w.service(p, n+1, []*nettest.Host{w.C}, withLoadBalancer(a, port+1))
		w.expect(w.Client, p, w.hostPortInFamily(a, port), "", w.B)
		w.expect(w.Client, p, w.hostPortInFamily(a, port+1), "", w.C)
		w.remove(s)
		w.fails(w.Client, p, w.hostPortInFamily(a, port), "refused")
		w.expect(w.Client, p, w.hostPortInFamily(a, port+1), "", w.C)
	}},
}

func init() { scenarios = append(scenarios, loadBalancerScenarios...) }

func withLoadBalancer(addr string, port uint16) func(*dataplane.Service) {
	return func(s *dataplane.Service) {
		s.LoadBalancerIPs = []netip.Addr{netip.MustParseAddr(addr)}
		s.Reserved = s.LoadBalancerIPs
		s.ServicePort = port
	}
}

// assignNodeIP adds an address with a limited lifetime to the node's interface until the scenario ends, and returns it.
func (w *world) assignNodeIP(n int) string {
	w.t.Helper()
	a := w.addrInFamily(netip.AddrFrom4([4]byte{172, 30, 0, byte(10 + n)}))
	l, err := netlink.LinkByName("eth0")
	if err != nil {
		w.t.Fatal(err)
	}
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}, ValidLft: 600, PreferedLft: 600}
	if a.Is6() {
		addr.PreferedLft, addr.Flags = 0, unix.IFA_F_NODAD // deprecated, so that masquerading does not choose it
	}
	if err := netlink.AddrReplace(l, addr); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		if err := netlink.AddrDel(l, addr); err != nil {
			w.t.Error(err)
		}
	})
	return a.String()
}
