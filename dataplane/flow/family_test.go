package flow

import (
	"fmt"
	"net/netip"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// Scenarios are written with IPv4 addresses. An IPv6 run maps each address to an IPv6 equivalent.

var families = []dataplane.Family{dataplane.IPv4, dataplane.IPv6}

// forFamily returns a view of the same test network and dataplane for another IP family.
func (w *world) forFamily(f dataplane.Family) *world {
	c := *w
	c.family = f
	return &c
}

func (w *world) addrInFamily(a netip.Addr) netip.Addr {
	if w.family != dataplane.IPv6 || a.Is6() {
		return a
	}
	b := a.As4()
	ipv6Formats := map[[2]byte]string{{10, 244}: "fd00:244:%d::%d", {10, 96}: "fd00:96::%x%02x", {172, 30}: "fd00:30:%d::%d",
		{192, 0}: "2001:db8:%d::%d", {198, 51}: "2001:db8:%d::%d"}
	return netip.MustParseAddr(fmt.Sprintf(ipv6Formats[[2]byte(b[:2])], b[2], b[3]))
}

func (w *world) ipInFamily(a string) string { return w.addrInFamily(netip.MustParseAddr(a)).String() }

func (w *world) hostPortInFamily(ip string, port uint16) string {
	return netip.AddrPortFrom(w.addrInFamily(netip.MustParseAddr(ip)), port).String()
}

func (w *world) clusterIPAndPort(s *dataplane.Service) string {
	return w.hostPortInFamily(s.ClusterIP.String(), s.ServicePort)
}

func mapSlice[T any](in []T, f func(T) T) (out []T) {
	for _, v := range in {
		out = append(out, f(v))
	}
	return out
}

// serviceInFamily returns a copy of a Service with its addresses mapped to the IP family under test.
func (w *world) serviceInFamily(s *dataplane.Service) *dataplane.Service {
	c := *s
	c.Family, c.ClusterIP = w.family, w.addrInFamily(s.ClusterIP)
	c.ExternalIPs, c.LoadBalancerIPs, c.Reserved = mapSlice(s.ExternalIPs, w.addrInFamily), mapSlice(s.LoadBalancerIPs, w.addrInFamily), mapSlice(s.Reserved, w.addrInFamily)
	c.SourceRanges = mapSlice(s.SourceRanges, func(p netip.Prefix) netip.Prefix {
		a := w.addrInFamily(p.Addr())
		return netip.PrefixFrom(a, p.Bits()+a.BitLen()-32)
	})
	c.Endpoints = mapSlice(s.Endpoints, func(e dataplane.Endpoint) dataplane.Endpoint {
		e.Addr = netip.AddrPortFrom(w.addrInFamily(e.Addr.Addr()), e.Addr.Port())
		return e
	})
	return &c
}

func init() {
	scenarios = append(scenarios, scenario{name: "IP families of a dual-stack Service share a node port but are independent", family: dataplane.IPv4,
		run: func(w *world, n int, p dataplane.Protocol) {
			port, ipv6 := nodePortOf(n), w.forFamily(dataplane.IPv6)
			s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
			ipv6.set(w.with(s, w.C))
			w.expect(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port), nettest.Gateway, w.B)
			ipv6.expect(w.Client, p, ipv6.hostPortInFamily(nettest.NodeIP, port), nettest.Gateway, w.C)
			w.remove(s)
			w.unanswered(w.Client, p, w.hostPortInFamily(nettest.NodeIP, port))
			ipv6.expect(w.A, p, ipv6.clusterIPAndPort(s), w.A.IP, w.C)
		}})
}
