package flow

import (
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// ownPort is one that the node itself serves, at all its addresses.
const ownPort = 9

// balancers are what packets do at the address of a load balancer that this node has, as package announce gives it.
var balancers = []scenario{
	{name: "a load balancer's address that the node has works from outside, from the node and from pods", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.has(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, balancer(a, port))
		w.expect(w.Client, p, w.at(a, port), nettest.Gateway, w.B)
		w.expect(w.Node, p, w.at(a, port), "", w.B)
		w.expect(w.A, p, w.at(a, port), "", w.B)
		w.expect(w.B, p, w.at(a, port), "", w.B)
		w.set(w.with(s, w.Far))
		w.expect(w.Client, p, w.at(a, port), nettest.NodeIP, w.Far)
	}},
	{name: "a load balancer's address with policy Local keeps the client's address and stays on the node", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.has(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B, w.Far}, func(s *dataplane.Service) {
			balancer(a, port)(s)
			s.ExternalLocal = true
		})
		for range 4 {
			w.expect(w.Client, p, w.at(a, port), nettest.ClientIP, w.B)
		}
		w.set(w.with(s, w.Far)) // none here: the address is about to go where one is
		w.fails(w.Client, p, w.at(a, port), "timeout")
	}},
	{name: "a load balancer's address that the node has admits its source ranges only", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.has(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) {
			balancer(a, port)(s)
			s.SourceRanges = []netip.Prefix{netip.MustParsePrefix(nettest.ClientIP + "/32")}
		})
		w.expect(w.Client, p, w.at(a, port), nettest.Gateway, w.B)
		w.unanswered(w.A, p, w.at(a, port))
		closed := *s
		closed.SourceRanges = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		w.set(&closed)
		w.unanswered(w.Client, p, w.at(a, port))
		w.expect(w.Node, p, w.at(a, port), "", w.B) // it speaks from the address that it speaks to
	}},
	{name: "at a load balancer's address nothing but its services answers", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.has(n)
		port, own := 1000+uint16(n), uint16(ownPort+n)
		w.Node.ServeAt(p.String(), a, int(own))
		w.Node.ServeAt(p.String(), w.ip(nettest.NodeIP), int(own))
		w.expect(w.Client, p, w.at(nettest.NodeIP, own), "", w.Node)
		s := w.service(p, n, []*nettest.Host{w.B}, balancer(a, port))
		other := w.service(p, n+1, []*nettest.Host{w.C}, func(s *dataplane.Service) { s.NodePort = nodePortOf(n) })
		w.expect(w.Client, p, w.at(a, port), "", w.B)
		if !w.Client.Pings(a) {
			w.t.Error("the address does not answer pings")
		}
		for _, from := range []*nettest.Host{w.Client, w.A} {
			w.fails(from, p, w.at(a, own), "refused")
			w.fails(from, p, w.at(a, other.NodePort), "refused")
		}
		w.expect(w.Client, p, w.at(nettest.NodeIP, own), "", w.Node)
		w.expect(w.Client, p, w.at(nettest.NodeIP, other.NodePort), "", w.C)
		w.remove(s) // an address that is the node's for another reason than Services
		w.expect(w.Client, p, w.at(a, own), "", w.Node)
	}},
	{name: "services share a load balancer's address", run: func(w *world, n int, p dataplane.Protocol) {
		a := w.has(n)
		port := 1000 + uint16(n)
		s := w.service(p, n, []*nettest.Host{w.B}, balancer(a, port))
		w.service(p, n+1, []*nettest.Host{w.C}, balancer(a, port+1))
		w.expect(w.Client, p, w.at(a, port), "", w.B)
		w.expect(w.Client, p, w.at(a, port+1), "", w.C)
		w.remove(s)
		w.fails(w.Client, p, w.at(a, port), "refused")
		w.expect(w.Client, p, w.at(a, port+1), "", w.C)
	}},
}

func init() { scenarios = append(scenarios, balancers...) }

func balancer(addr string, port uint16) func(*dataplane.Service) {
	return func(s *dataplane.Service) {
		s.LoadBalancerIPs = []netip.Addr{netip.MustParseAddr(addr)}
		s.Reserved = s.LoadBalancerIPs
		s.ServicePort = port
	}
}

// has gives the node an address on its segment until the scenario ends, with a lifetime, and returns it.
func (w *world) has(n int) string {
	w.t.Helper()
	a := w.addr(netip.AddrFrom4([4]byte{172, 30, 0, byte(10 + n)}))
	l, err := netlink.LinkByName("eth0")
	if err != nil {
		w.t.Fatal(err)
	}
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}, ValidLft: 600, PreferedLft: 600}
	if a.Is6() {
		addr.PreferedLft, addr.Flags = 0, unix.IFA_F_NODAD // or masquerading would choose it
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
