package plane

import (
	"net"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// AnswerNodeProbes makes every address in cidr accept the peers' connections to the kubelet port, as the kernel of a live
// node does. Without it, overloaded peers take simulated nodes for dead hosts. The addresses exist only in the test's
// network namespace.
func (p *Plane) AnswerNodeProbes(t testing.TB, cidr string) {
	t.Helper()
	_, nodes, err := net.ParseCIDR(cidr)
	must(t, err)
	lo, err := netlink.LinkByName("lo")
	must(t, err)
	must(t, netlink.RouteReplace(&netlink.Route{Dst: nodes, LinkIndex: lo.Attrs().Index, Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: netlink.SCOPE_HOST}))
	for _, h := range p.hosts {
		if h.netnsPath != "" {
			h.routeToTest(t, nodes)
		}
	}
	listener, err := net.Listen("tcp4", ":10250")
	must(t, err)
	t.Cleanup(func() { must(t, listener.Close()) })
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_ = conn.Close() // The probe has succeeded already.
		}
	}()
}

func (h *host) routeToTest(t testing.TB, destination *net.IPNet) {
	t.Helper()
	ns, err := netns.GetFromPath(h.netnsPath)
	must(t, err)
	defer ns.Close()
	inside, err := netlink.NewHandleAt(ns, unix.NETLINK_ROUTE)
	must(t, err)
	defer inside.Close()
	must(t, inside.RouteReplace(&netlink.Route{Dst: destination, Gw: net.ParseIP(bridgeAddress)}))
}
