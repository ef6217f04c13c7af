package flow

import (
	"fmt"
	"net/netip"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// Scenarios are written in the stage's IPv4 addresses. A world of IPv6 plays them with each one's twin.

var families = []dataplane.Family{dataplane.IPv4, dataplane.IPv6}

// of is the same stage and dataplane, seen in another family.
func (w *world) of(f dataplane.Family) *world {
	c := *w
	c.family = f
	return &c
}

func (w *world) addr(a netip.Addr) netip.Addr {
	if w.family != dataplane.IPv6 || a.Is6() {
		return a
	}
	b := a.As4()
	twins := map[[2]byte]string{{10, 244}: "fd00:244:%d::%d", {10, 96}: "fd00:96::%x%02x", {172, 30}: "fd00:30:%d::%d",
		{192, 0}: "2001:db8:%d::%d", {198, 51}: "2001:db8:%d::%d"}
	return netip.MustParseAddr(fmt.Sprintf(twins[[2]byte(b[:2])], b[2], b[3]))
}

func (w *world) ip(a string) string { return w.addr(netip.MustParseAddr(a)).String() }

func (w *world) at(ip string, port uint16) string {
	return netip.AddrPortFrom(w.addr(netip.MustParseAddr(ip)), port).String()
}

func (w *world) cluster(s *dataplane.Service) string {
	return w.at(s.ClusterIP.String(), s.ServicePort)
}

func each[T any](in []T, f func(T) T) (out []T) {
	for _, v := range in {
		out = append(out, f(v))
	}
	return out
}

// twin is a service in the world's family.
func (w *world) twin(s *dataplane.Service) *dataplane.Service {
	c := *s
	c.Family, c.ClusterIP = w.family, w.addr(s.ClusterIP)
	c.ExternalIPs, c.LoadBalancerIPs, c.Reserved = each(s.ExternalIPs, w.addr), each(s.LoadBalancerIPs, w.addr), each(s.Reserved, w.addr)
	c.SourceRanges = each(s.SourceRanges, func(p netip.Prefix) netip.Prefix {
		a := w.addr(p.Addr())
		return netip.PrefixFrom(a, p.Bits()+a.BitLen()-32)
	})
	c.Endpoints = each(s.Endpoints, func(e dataplane.Endpoint) dataplane.Endpoint {
		e.Addr = netip.AddrPortFrom(w.addr(e.Addr.Addr()), e.Addr.Port())
		return e
	})
	return &c
}

func init() {
	scenarios = append(scenarios, scenario{name: "the families of a dual-stack service share a node port and part ways", family: dataplane.IPv4,
		run: func(w *world, n int, p dataplane.Protocol) {
			port, six := nodePortOf(n), w.of(dataplane.IPv6)
			s := w.service(p, n, []*nettest.Host{w.B}, func(s *dataplane.Service) { s.NodePort = port })
			six.set(w.with(s, w.C))
			w.expect(w.Client, p, w.at(nettest.NodeIP, port), nettest.Gateway, w.B)
			six.expect(w.Client, p, six.at(nettest.NodeIP, port), nettest.Gateway, w.C)
			w.remove(s)
			w.unanswered(w.Client, p, w.at(nettest.NodeIP, port))
			six.expect(w.A, p, six.cluster(s), w.A.IP, w.C)
		}})
}
