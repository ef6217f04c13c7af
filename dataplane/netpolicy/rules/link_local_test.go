package rules

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestRules_BlockLinkLocalBypass(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	bridge, err := netlink.LinkByName("cni0")
	if err == nil {
		err = netlink.AddrAdd(bridge, &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP("fe80::1"), Mask: net.CIDRMask(64, 128)}, Flags: unix.IFA_F_NODAD})
	}
	if err != nil {
		t.Fatal(err)
	}
	s.Node.ServeAt("tcp", "", 90)
	s.B.ServeAt("tcp", "", 90)
	const node = "[fe80::1%eth0]:90"
	linkLocalAddr := func(h *nettest.Host) string {
		for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
			if a := s.waitForConnection(h, node).Saw.Addr(); a.IsLinkLocalUnicast() {
				return netip.AddrPortFrom(a.WithZone("eth0"), 90).String()
			}
		}
		t.Fatalf("timed out waiting for the link-local address of %s", h.Name)
		return ""
	}
	linkLocalAddr(s.A)
	b := linkLocalAddr(s.B)
	deny := map[string]*netpolicy.Policy{"test/deny": {}}
	dual := stateWithIsolatedPods(deny, map[*nettest.Host][]string{s.A: nil, s.B: {"test/deny"}}, nil)
	for _, h := range []*nettest.Host{s.A, s.B} {
		dual.Pods[h.Name].Addrs = append(dual.Pods[h.Name].Addrs, addr(h.IP6))
	}
	for st, reachesNode := range map[*netpolicy.State]bool{dual: true, stateWithIsolatedPods(deny, nil, map[*nettest.Host][]string{s.A: {"test/deny"}}): true, adminEgressState(s.A, denyAll): false} {
		s.applyStateToKernel(st)
		s.expectConnection(s.A, s.B.IP+":80", false)
		s.expectConnection(s.A, "["+s.B.IP6+"]:80", false)
		s.expectConnection(s.A, b, false)
		s.expectConnection(s.A, node, reachesNode)
		s.expectConnection(s.C, s.A.IP+":80", true)
		s.applyStateToKernel(&netpolicy.State{Any: true})
		s.expectConnection(s.A, b, true)
	}
}

// No traffic flows before the rules are written, so all neighbour caches are empty.
func TestRules_AllowNeighbourDiscovery(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	s := newFixture(t)
	web := []netpolicy.Rule{{Anyone: true, Ports: []netpolicy.Ports{{Protocol: netpolicy.TCP, First: 80, Last: 80}}}}
	st := &netpolicy.State{Any: true, Pods: map[string]*netpolicy.Pod{}, Policies: map[string]*netpolicy.Policy{"test/web": {Ingress: web, Egress: web}}}
	for _, h := range []*nettest.Host{s.A, s.B, s.C} {
		st.Pods[h.Name] = &netpolicy.Pod{Addrs: []netip.Addr{addr(h.IP6)}, Ingress: []string{"test/web"}, Egress: []string{"test/web"}}
	}
	s.applyStateToKernel(st)
	s.waitForConnection(s.A, "["+s.B.IP6+"]:80")
	s.waitForConnection(s.Client, "["+s.C.IP6+"]:80")
	s.waitForConnection(s.Node, "["+s.B.IP6+"]:81")
	s.expectConnection(s.A, "["+s.B.IP6+"]:81", false)
}
