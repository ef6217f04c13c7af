package network

import (
	"maps"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"
)

// sendDatagram fails the test unless a datagram of that size arrives.
func sendDatagram(t *testing.T, from, to *pod, size int) {
	t.Helper()
	var server net.PacketConn
	to.mustRunInside(func() (err error) { server, err = net.ListenPacket("udp", joinHostPort(to.ip[ipv4], 0)); return err })
	defer func() { _ = server.Close() }()
	from.mustRunInside(func() error {
		c, err := net.Dial("udp", server.LocalAddr().String())
		if err != nil {
			return err
		}
		defer func() { _ = c.Close() }()
		_, err = c.Write(make([]byte, size))
		return err
	})
	if err := server.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if got, _, err := server.ReadFrom(make([]byte, 2*size)); got != size {
		t.Errorf("from %s to %s: got %d bytes, %v, want %d", from.ip[ipv4], to.ip[ipv4], got, err, size)
	}
}

func TestMTU_FollowsTheTunnelUnderRunningPods(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	var sources map[netip.Addr]netip.Addr
	a.net.cfg.OnTunnelSources = func(m map[netip.Addr]netip.Addr) { sources = m }
	established := s.hosts[1].pod.openEchoConnection(a.pod.netNS, a.pod.ip[ipv4])
	far := a.node()
	far.Name, far.Spec.PodCIDR, far.Spec.PodCIDRs = "far", "10.244.9.0/24", nil
	far.Status.Addresses[0].Address = "203.0.113.9"
	for _, step := range []struct {
		change  func(any) error
		mtu     string
		sources map[netip.Addr]netip.Addr
	}{
		{s.store.Add, "mtu 1450", map[netip.Addr]netip.Addr{netip.MustParseAddr("203.0.113.9"): netip.MustParseAddr("10.244.9.0")}},
		{s.store.Delete, "mtu 1500", nil},
	} {
		if err := step.change(far); err != nil {
			t.Fatal(err)
		}
		a.expectHint()
		if got := a.pod.sh("ip link show eth0"); !strings.Contains(got, step.mtu) {
			t.Errorf("got %s, want %s", got, step.mtu)
		}
		if !maps.Equal(sources, step.sources) {
			t.Errorf("got tunnel sources %v, want %v", sources, step.sources)
		}
		newer := a.addPod()
		sendDatagram(t, a.pod, newer, 2000)
		sendDatagram(t, newer, a.pod, 2000)
		established()
	}
}
