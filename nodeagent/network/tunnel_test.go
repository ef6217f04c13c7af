package network

import (
	"strings"
	"testing"
)

// In a routed fabric, a node's address is on its loopback interface and other interfaces carry the traffic.
func TestTunnel_FollowsRoutesOverOtherInterfaces(t *testing.T) {
	s := siteConfig{podFamilies: ipv4Only, hostFamilies: ipv4Only, beforeFirstSync: func(h *host) {
		h.ip[ipv4] = formatForFamily(ipv4, h.number, "198.51.100.%d", "")
		h.sh("ip address add %s/32 dev lo; ip link set eth0 mtu 1400; ip route add 198.51.100.0/24 via %s", h.ip[ipv4], hostIP(ipv4, 3-h.number))
	}}.buildSite(t)
	a, b := s.hosts[0], s.hosts[1]
	if got := a.pod.sh("ip link show eth0"); !strings.Contains(got, "mtu 1350") {
		t.Fatalf("got %s, want MTU 1350", got)
	}
	a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4])()
}

func TestTunnel_PrefersUplinkWithRoute(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a, far := s.hosts[0], s.hosts[1].node()
	a.sh("ip link add office up mtu 1300 type bridge; ip address add 198.51.100.1/24 dev office; ip route add default via 198.51.100.254")
	a.sh("ip route add default via 192.0.2.254 metric 100")
	far.Status.Addresses[0].Address = "203.0.113.9"
	if err := s.store.Update(far); err != nil {
		t.Fatal(err)
	}
	a.sync()
	if got := a.sh("ip -d link show %s", tunnelName); !strings.Contains(got, "dev eth0") || !strings.Contains(got, "mtu 1450") {
		t.Errorf("got %s, want it bound to eth0 with MTU 1450", got)
	}
}

func TestHints_ReportUnreachableNodes(t *testing.T) {
	s := newSite(t, VXLANAuto)
	registering, twin := s.hosts[1].node(), s.hosts[1].node()
	registering.Name, registering.Spec.PodCIDR, registering.Spec.PodCIDRs, registering.Status.Addresses = "new", "10.244.9.0/24", nil, nil
	twin.Name = "twin"
	if err := s.store.Add(registering); err != nil {
		t.Fatal(err)
	}
	s.hosts[0].expectHint()
	if err := s.store.Add(twin); err != nil {
		t.Fatal(err)
	}
	s.hosts[0].expectHint("node twin overlaps")
}
