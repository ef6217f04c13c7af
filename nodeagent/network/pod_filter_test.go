package network

import (
	"bytes"
	"encoding/binary"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/dataplane"
)

var (
	broadcastMAC = net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	foreignMAC   = net.HardwareAddr{2, 0, 0, 0, 0, 99}
)

func ipBytes(ip string) []byte { return netip.MustParseAddr(ip).AsSlice() }
func uint16Bytes(n int) []byte { return binary.BigEndian.AppendUint16(nil, uint16(n)) }

// The packet builders return the EtherType and the packet.

func udp4Packet(src, dst, payload string) []byte {
	header := slices.Concat([]byte{0x45, 0}, uint16Bytes(28+len(payload)), []byte{0, 0, 0, 0, 64, unix.IPPROTO_UDP, 0, 0}, ipBytes(src), ipBytes(dst))
	sum := 0
	for word := range slices.Chunk(header, 2) {
		sum += int(binary.BigEndian.Uint16(word))
	}
	copy(header[10:], uint16Bytes(0xffff-sum%0xffff))
	return slices.Concat(uint16Bytes(unix.ETH_P_IP), header, uint16Bytes(9), uint16Bytes(9), uint16Bytes(8+len(payload)), []byte{0, 0}, []byte(payload))
}

func ipv6Packet(src string, nextHeader byte, payload []byte) []byte {
	return slices.Concat(uint16Bytes(unix.ETH_P_IPV6), []byte{0x60, 0, 0, 0}, uint16Bytes(len(payload)), []byte{nextHeader, 255}, ipBytes(src), ipBytes("ff02::1"), payload)
}

func arpReply(mac net.HardwareAddr, ip string) []byte {
	return slices.Concat(uint16Bytes(unix.ETH_P_ARP), []byte{0, 1, 8, 0, 6, 4, 0, 2}, mac, ipBytes(ip), broadcastMAC, ipBytes("10.244.1.200"))
}

func (s *site) enableSourceChecks() {
	for _, h := range s.hosts {
		h.checkSources = true
		h.restart(s.podFamilies)
	}
}

// expectSourceChecks sends valid and invalid frames between two pods of host 1. Without the checks, all must arrive.
func expectSourceChecks(t *testing.T, from, to *pod, checked bool) {
	t.Helper()
	out, in := from.openPacketSocket("eth0"), to.openPacketSocket("eth0")
	own4, own6, other4, other6 := from.ip[ipv4], from.ip[ipv6], "10.244.1.99", "fd00:244:0:1::99"
	udp := func(src, payload string) []byte { return udp4Packet(src, "10.244.1.255", payload) }
	icmp := func(src string, message []byte) []byte { return ipv6Packet(src, unix.IPPROTO_ICMPV6, message) }
	advertisement := func(target string, mac []byte) []byte {
		return slices.Concat([]byte{136, 0, 0, 0, 0x20, 0, 0, 0}, ipBytes(target), []byte{2, 1}, mac)
	}
	echo := []byte{128, 0, 0, 0, 0, 1, 0, 1}
	for _, c := range []struct {
		name             string
		valid            bool
		mac, tag, packet []byte
	}{
		{name: "own IPv4 address", valid: true, packet: udp(own4, "data")},
		{name: "own IPv6 address", valid: true, packet: icmp(own6, echo)},
		{name: "own link-local address", valid: true, packet: icmp(strings.Split(strings.Fields(from.sh("ip -br -6 address show dev eth0 scope link"))[2], "/")[0], echo)},
		{name: "own ARP reply", valid: true, packet: arpReply(out.mac, own4)},
		{name: "own advertisement", valid: true, packet: icmp(own6, advertisement(own6, out.mac))},
		{name: "foreign MAC address", mac: foreignMAC, packet: udp(own4, "data")},
		{name: "foreign MAC address with IPv6", mac: foreignMAC, packet: icmp(own6, echo)},
		{name: "foreign IPv4 address", packet: udp(other4, "data")},
		{name: "foreign IPv6 address", packet: icmp(other6, echo)},
		{name: "foreign link-local address", packet: icmp("fe80::99", echo)},
		{name: "ARP reply for a foreign address", packet: arpReply(out.mac, other4)},
		{name: "ARP reply with a foreign MAC address", packet: arpReply(foreignMAC, own4)},
		{name: "advertisement for a foreign address", packet: icmp(own6, advertisement(other6, out.mac))},
		{name: "advertisement with a foreign MAC address", packet: icmp(own6, advertisement(own6, foreignMAC))},
		{name: "advertisement after an extension header", packet: ipv6Packet(own6, unix.IPPROTO_DSTOPTS, append([]byte{unix.IPPROTO_ICMPV6, 0, 1, 4, 0, 0, 0, 0}, advertisement(other6, out.mac)...))},
		{name: "VLAN 0", tag: []byte{0x81, 0, 0, 0}, packet: udp(own4, "data")},
		{name: "two VLAN tags", tag: []byte{0x88, 0xa8, 0, 0, 0x81, 0, 0, 5}, packet: udp(other4, "data")},
	} {
		if c.mac == nil {
			c.mac = out.mac
		}
		out.send(from.netNS, slices.Concat(broadcastMAC, c.mac, c.tag, c.packet), slices.Concat(broadcastMAC, out.mac, udp(own4, endMarker)))
		if got, want := bytes.Contains(readUntilMarker(t, in.file), c.packet), c.valid || !checked; got != want {
			t.Errorf("%s: got delivered=%v, want %v", c.name, got, want)
		}
	}
}

func TestSourceChecks_RunningAndNewPods(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAlways}.buildSite(t)
	a := s.hosts[0]
	receiver := a.addPod()
	expectSourceChecks(t, a.pod, receiver, false)
	s.enableSourceChecks()
	expectSourceChecks(t, a.pod, receiver, true)

	// A pod that starts before the first sync of a new process gets its rules, and the others keep theirs.
	added := a.addPod()
	a.net.closeFilters()
	a.net.podFilter = newPodFilter(nil)
	a.mustRunInside(func() error { return a.net.FilterPod(t.Context(), types.UID(added.id())) })
	expectSourceChecks(t, added, receiver, true)
	expectSourceChecks(t, a.pod, receiver, true)
	if err := a.runInside(func() error { return a.net.FilterPod(t.Context(), "unknown") }); err == nil {
		t.Error("got no error for a pod without a CNI result, want its start refused")
	}
	for _, f := range dualStack {
		added.openEchoConnection(receiver.netNS, receiver.ip[f])()
		added.openEchoConnection(s.hosts[1].pod.netNS, s.hosts[1].pod.ip[f])()
		added.openEchoConnection(s.externalHost, hostIP(f, externalHostNumber))()
	}

	// Operators save and load their firewall with nft.
	a.sh(`rules=$(nft list table bridge tripod_source; nft list table ip tripod_vxlan; nft list table ip6 tripod_vxlan); nft flush ruleset; echo "$rules" | nft -f -`)
	expectSourceChecks(t, added, receiver, true)
	a.sh("nft flush ruleset")
	if !a.net.podFilter.lost() {
		t.Error("got lost=false after a flush, want true")
	}
	a.sync()
	expectSourceChecks(t, added, receiver, true)

	a.mustRunInside(func() error { return a.runCNIPlugins("DEL", added) })
	a.sync()
	if rules := a.sh("nft list table bridge tripod_source"); strings.Contains(rules, added.ip[ipv4]) {
		t.Errorf("got rules for the deleted pod %s, want none:\n%s", added.ip[ipv4], rules)
	}
	a.mustRunInside(func() error { return Reset(a.cniConfDir) })
	if tables := a.sh("nft list tables"); strings.Contains(tables, "tripod") {
		t.Errorf("got %q after a reset, want no table of noded", tables)
	}
}

func TestSourceChecks_BridgeControlAddress(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	a.sh("for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$f; done")
	var in *net.UDPConn
	a.mustRunInside(func() (err error) { in, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 9}); return err })
	defer in.Close()
	out := a.pod.openPacketSocket("eth0")
	for _, want := range []string{"data", ""} {
		out.send(a.pod.netNS, slices.Concat([]byte{0x01, 0x80, 0xc2, 0, 0, 0x0e}, out.mac, udp4Packet(hostIP(ipv4, 2), a.ip[ipv4], "data")),
			slices.Concat(broadcastMAC, out.mac, udp4Packet(a.pod.ip[ipv4], a.ip[ipv4], endMarker)))
		if got := string(readUntilMarker(t, in)); got != want {
			t.Errorf("with checks=%v: the host got %q, want %q, with these rules:\n%s", a.checkSources, got, want, a.sh("nft list ruleset"))
		}
		s.enableSourceChecks()
	}
}

func TestSourceChecks_KernelWithoutBridgeTables(t *testing.T) {
	const unknownFamily, advice = 99, "install the distribution's standard kernel"
	a := newSite(t, VXLANAuto).hosts[0]
	probe := func() error { return a.net.ProbeSourceChecks(t.Context()) }
	a.mustRunInside(probe)
	if got := a.sh("nft list tables"); strings.Contains(got, sourceTable) {
		t.Errorf("got %q after the probe, want no %s", got, sourceTable)
	}

	a.net.podFilter = newPodFilter(nil)
	a.net.podFilter.source.family = unknownFamily
	a.sync()
	probeErr := a.runInside(probe)
	a.net.cfg.CheckSources = true
	for name, err := range map[string]error{"probe": probeErr, "sync": a.runInside(func() error { return a.net.Sync(t.Context()) })} {
		if err == nil || !strings.Contains(err.Error(), advice) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want one line with %q", name, err, advice)
		}
	}
}

func TestSourceChecks_FlowMasqueradedToATunnelPort(t *testing.T) {
	s := newSite(t, VXLANAuto)
	s.enableSourceChecks()
	a, b := s.hosts[0], s.hosts[1]
	for ip, to := range map[string]*netNS{b.ip[ipv4]: b.netNS, b.pod.ip[ipv4]: b.pod.netNS, hostIP(ipv4, externalHostNumber): s.externalHost} {
		for _, port := range []int{8472, 8473} {
			t.Logf("from port %d to %s", port, ip)
			var server net.PacketConn
			var client net.Conn
			to.mustRunInside(func() (err error) { server, err = net.ListenPacket("udp", joinHostPort(ip, 0)); return err })
			defer server.Close()
			go func() {
				if _, from, err := server.ReadFrom(make([]byte, 1)); err == nil {
					_, _ = server.WriteTo([]byte(endMarker), from) // The client detects any failure.
				}
			}()
			a.pod.mustRunInside(func() (err error) { client, err = net.Dial("udp", server.LocalAddr().String()); return err })
			defer client.Close()
			// This rule replaces the kernel's random choice for the first datagram, which has one byte.
			a.sh(`nft 'add table ip test; flush table ip test; add chain ip test out { type nat hook postrouting priority 90; }; add rule ip test out udp length 9 masquerade to :%d'`, port)
			for _, datagram := range []string{"1", "22"} {
				if _, err := client.Write([]byte(datagram)); err != nil {
					t.Fatal(err)
				}
			}
			readUntilMarker(t, client)
		}
	}
}

// testService returns a Service with node port 30080 and one endpoint.
func testService(protocol dataplane.Protocol, clusterIP, endpoint string, port uint16) *dataplane.Service {
	ip := netip.MustParseAddr(clusterIP)
	return &dataplane.Service{ID: dataplane.ID{Namespace: "default", Name: "test", Protocol: protocol, Family: dataplane.FamilyOf(ip)}, ClusterIP: ip, ServicePort: port, NodePort: 30080,
		Endpoints: []dataplane.Endpoint{{Addr: netip.AddrPortFrom(netip.MustParseAddr(endpoint), port), Ready: true, Serving: true}}}
}

func TestSourceChecks_VXLANOnlyFromNodes(t *testing.T) {
	for _, f := range families {
		s := siteConfig{podFamilies: []family{f}, hostFamilies: []family{f}, vxlan: VXLANAlways}.buildSite(t)
		a, b := s.hosts[0], s.hosts[1]
		second := hostIP(f, 22)
		b.sh("ip address add %s dev lo", second)
		a.sh("ip route add %s via %s", second, b.ip[f])
		for _, from := range []*netNS{a.pod.netNS, b.pod.netNS, s.externalHost} { // Neighbour resolution would reorder the packets.
			from.openEchoConnection(b.netNS, b.ip[f])()
		}
		in := b.openPacketSocket(tunnelName)
		vxlan := func(payload string) []byte {
			return slices.Concat([]byte{8, 0, 0, 0, 0, 0, tunnelVNI, 0}, in.mac, foreignMAC, []byte{0x88, 0xb5}, []byte(payload), make([]byte, 40))
		}
		expect := func(name string, from *netNS, ip string, port int) {
			t.Helper()
			from.sendUDP(ip, port, vxlan(name))
			a.sendUDP(b.ip[f], 8472, vxlan(endMarker))
			if got := bytes.Contains(readUntilMarker(t, in.file), []byte(name)); got == b.checkSources {
				t.Errorf("%s to %s with checks=%v: got decapsulated=%v, want %v", name, ip, b.checkSources, got, !got)
			}
		}
		for range 2 {
			expect("external host", s.externalHost, b.ip[f], 8472)
			expect("local pod", b.pod.netNS, b.ip[f], 8472)
			expect("masqueraded pod", a.pod.netNS, b.ip[f], 8472)
			expect("masqueraded pod", a.pod.netNS, second, 8472)
			expect("local pod", b.pod.netNS, gateway(b.podCIDR(f)).String(), 8472)
			for _, mode := range proxyModes(t) {
				service := testService(dataplane.UDP, serviceIP(f, 20), b.ip[f], 8472)
				removeA, removeB := a.programServices(mode, service), b.programServices(mode, service)
				expect("ClusterIP in mode "+mode, a.pod.netNS, serviceIP(f, 20), 8472)
				expect("local node port in mode "+mode, a.pod.netNS, a.ip[f], 30080)
				expect("remote node port in mode "+mode, a.pod.netNS, b.ip[f], 30080)
				removeA()
				removeB()
			}
			s.enableSourceChecks()
		}
	}
}

// expectServices checks in every proxy mode that pods, nodes and an external host reach a Service with host 2's pod.
func (s *site) expectServices(t *testing.T) {
	t.Helper()
	a, b := s.hosts[0], s.hosts[1]
	b.pod.serveSourceAddress(":8080")
	var services, local []*dataplane.Service
	for i, f := range s.podFamilies {
		services = append(services, testService(dataplane.TCP, serviceIP(f, 20), b.pod.ip[f], 8080))
		local = append(local, testService(dataplane.TCP, serviceIP(f, 20), b.pod.ip[f], 8080))
		local[i].Endpoints[0].Local = true
	}
	for _, mode := range proxyModes(t) {
		t.Log("proxy mode", mode)
		removeA, removeB := a.programServices(mode, services...), b.programServices(mode, local...)
		for _, f := range s.podFamilies {
			clusterIP, tunnel := joinHostPort(serviceIP(f, 20), 8080), tunnelAddress(a.podCIDR(f)).String()
			a.pod.expectSourceAddress(clusterIP, a.pod.ip[f])
			b.pod.expectSourceAddress(clusterIP, gateway(b.podCIDR(f)).String())
			a.expectSourceAddress(clusterIP, tunnel)
			s.externalHost.expectSourceAddress(joinHostPort(a.ip[f], 30080), tunnel)
		}
		removeA()
		removeB()
	}
}

func TestSourceChecks_Services(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAlways}.buildSite(t)
	s.enableSourceChecks()
	s.expectServices(t)
}
