package network

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/internal/wireguard"
)

func newWireGuardSite(t *testing.T, order []family, mode VXLANMode) *site {
	t.Helper()
	if !wireguard.Available() && os.Getenv("TRIPOD_GUEST") == "" {
		t.Skip("this kernel has no WireGuard: run `make suite NAME=guest`")
	}
	return siteConfig{podFamilies: order, hostFamilies: order, vxlan: mode, beforeFirstSync: func(h *host) { h.checkSources = true }}.buildSite(t)
}

// setEncryption restarts one node with the setting, and lets both react to each other's annotations.
func (h *host) setEncryption(on bool) {
	h.t.Helper()
	h.encrypt, h.site.encryptionRequested = on, on
	h.restart(h.site.podFamilies)
	h.site.hosts[2-h.number].sync()
	h.sync()
}

// expectClearText checks whether datagrams from host 1 and its pod to host 2's pod can be read on the wire.
func (s *site) expectClearText(t *testing.T, want bool) {
	t.Helper()
	a, b := s.hosts[0], s.hosts[1]
	var sink net.PacketConn // Without a listener, an ICMP error would repeat the marker.
	b.mustRunInside(func() (err error) { sink, err = net.ListenPacket("udp", ":9"); return err })
	defer sink.Close()
	wire, secret := s.switchNS.openPacketSocket("p1"), []byte("confidential")
	for _, f := range s.podFamilies {
		for _, from := range []*netNS{a.pod.netNS, a.netNS} {
			from.sendUDP(b.pod.ip[f], 9, secret)
			a.sendUDP(b.ip[f], 9, []byte(endMarker))
			if got := bytes.Contains(readUntilMarker(t, wire.file), secret); got != want {
				t.Errorf("to %s: got clear text=%v, want %v", b.pod.ip[f], got, want)
			}
		}
	}
}

func TestWireGuard_SwitchOnAndOff(t *testing.T) {
	for _, c := range []struct {
		order                  []family
		mode                   VXLANMode
		plainMTU, encryptedMTU int
	}{{dualStack, VXLANAuto, 1500, 1440}, {dualStackIPv6First, VXLANAlways, 1430, 1420}} {
		t.Run(string(c.mode), func(t *testing.T) {
			s := newWireGuardSite(t, c.order, c.mode)
			a, b := s.hosts[0], s.hosts[1]
			var connections []func()
			for _, f := range c.order {
				connections = append(connections, a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[f]), a.pod.openEchoConnection(b.netNS, b.ip[f]))
			}
			expect := func(encrypted bool, mtu int) {
				t.Helper()
				for _, exchange := range connections {
					exchange()
				}
				s.expectClearText(t, !encrypted)
				if got := a.pod.sh("ip link show eth0"); !strings.Contains(got, fmt.Sprint("mtu ", mtu)) {
					t.Errorf("got %q, want MTU %d", got, mtu)
				}
			}
			expect(false, c.plainMTU)
			a.setEncryption(true)
			expect(true, c.encryptedMTU)
			b.setEncryption(true)
			expect(true, c.encryptedMTU)
			s.expectServices(t)
			for _, f := range c.order {
				a.openEchoConnection(b.pod.netNS, b.pod.ip[f])()
				a.openEchoConnection(a.pod.netNS, a.pod.ip[f])()
				a.pod.openEchoConnection(b.netNS, b.ip[f])()
				a.mustRunInside(func() error {
					bound := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(a.ip[f])}, Timeout: 30 * time.Second}
					conn, err := bound.Dial("tcp", joinHostPort(b.pod.ip[f], 8080))
					if err != nil {
						return err
					}
					return conn.Close()
				})
			}
			a.setEncryption(false)
			expect(true, c.plainMTU)
			b.setEncryption(false)
			expect(false, c.plainMTU)
			if got := a.sh("ip link; nft list tables"); strings.Contains(got, wireGuardName) || strings.Contains(got, encryptionTable) || a.annotations[security.WireGuardKeyAnnotation] != "" {
				t.Errorf("got %s and annotations %v, want no WireGuard device, table or key", got, a.annotations)
			}
		})
	}
}

// addEncryptingNode adds a Node without a host that requires encryption and publishes the key.
func (s *site) addEncryptingNode(t *testing.T, key string) {
	h := &host{netNS: &netNS{t: t}, site: s, number: 3, name: "n3", ip: map[family]string{ipv4: hostIP(ipv4, 3), ipv6: hostIP(ipv6, 3)},
		annotations: map[string]string{security.WireGuardStateAnnotation: security.WireGuardRequired, security.WireGuardKeyAnnotation: key}}
	h.assignPodCIDRs(s.podFamilies)
}

func TestEncryption_AnnotationAloneHasNoEffect(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	s.addEncryptingNode(t, wireguard.PublicKey{3}.String())
	for _, s.encryptionRequested = range []bool{false, true} {
		a.sync()
		routes := a.sh("ip route")
		if got := strings.Contains(routes, "10.244.3.0/24 via 192.0.2.3"); got == s.encryptionRequested {
			t.Errorf("encryption requested=%v: got direct route=%v, want %v:\n%s", s.encryptionRequested, got, !got, routes)
		}
	}
}

func TestWireGuard_BackToVXLANWhileANodeIsDown(t *testing.T) {
	for _, order := range [][]family{ipv4Only, dualStackIPv6First} {
		s := newWireGuardSite(t, order, VXLANAlways)
		a, b, underlay := s.hosts[0], s.hosts[1], order[0]
		masqueraded := a.pod.openEchoConnection(b.netNS, b.ip[underlay])
		expectCachedMTU := func(want bool) {
			t.Helper()
			masqueraded()
			if got := b.sh("ip route get %s", a.ip[underlay]); strings.Contains(got, "mtu") != want {
				t.Errorf("got route %q, want cached path MTU=%v", got, want)
			}
		}
		a.setEncryption(true)
		b.setEncryption(true)
		expectCachedMTU(true)
		s.addEncryptingNode(t, wireguard.PublicKey{3}.String())
		a.setEncryption(false)
		b.setEncryption(false)
		expectCachedMTU(false)
		a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4])()
	}
}

func TestWireGuard_BootWhileAKeyIsDuplicated(t *testing.T) {
	s := newWireGuardSite(t, ipv4Only, VXLANAuto)
	a, b := s.hosts[0], s.hosts[1]
	a.setEncryption(true)
	b.setEncryption(true)
	s.addEncryptingNode(t, b.annotations[security.WireGuardKeyAnnotation])
	a.sh("ip link delete %s", wireGuardName)
	a.setEncryption(true)
	poll.Until(t, time.Minute, "only n3 to be reported without a key", func() bool {
		a.sync()
		return strings.Contains(strings.Join(a.net.encryption.hints, "\n"), "of their own (n3)")
	})
	a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4])()
}

func TestWireGuard_KeyLifecycle(t *testing.T) {
	s := newWireGuardSite(t, ipv4Only, VXLANAuto)
	a, b := s.hosts[0], s.hosts[1]
	a.setEncryption(true)
	b.setEncryption(true)
	exchange := a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4])
	for _, step := range []struct {
		name   string
		newKey bool
		run    func()
	}{
		{"restart", false, func() { a.restart(ipv4Only) }},
		{"expiry without the API", false, func() {
			a.patchErr = errors.New("connection refused")
			a.runCommand("ip", "link", "set", wireGuardName, "alias", fmt.Sprintf(keyAliasFormat, -int(keyLifetime.Seconds())))
		}},
		{"return of the API", true, func() { a.patchErr = nil }},
		{"restore of an older Node", false, func() {
			a.annotations[security.WireGuardKeyAnnotation] = wireguard.PublicKey{1}.String()
			a.assignPodCIDRs(ipv4Only)
		}},
		{"removal of the annotation", true, func() {
			delete(a.annotations, security.WireGuardKeyAnnotation)
			a.assignPodCIDRs(ipv4Only)
		}},
		{"loss of the device", true, func() {
			a.sh("ip link delete %s; ip route add default via %s", wireGuardName, b.ip[ipv4])
			s.expectClearText(t, false)
		}},
	} {
		before := a.annotations[security.WireGuardKeyAnnotation]
		step.run()
		a.sync()
		b.sync()
		a.sync()
		key := a.annotations[security.WireGuardKeyAnnotation]
		if got := key != before; got != step.newKey {
			t.Errorf("%s: got new key=%v, want %v", step.name, got, step.newKey)
		}
		exchange()
		var device *wireguard.Device
		b.mustRunInside(func() (err error) { device, err = wireguard.Read(wireGuardName); return err })
		if p := device.Peers[wireguard.ParsePublicKey(key)]; len(device.Peers) != 1 || p.Endpoint.String() != "192.0.2.1:8473" || !slices.Contains(p.AllowedIPs, a.podCIDR(ipv4)) || time.Since(p.LastHandshake) > sessionLifetime {
			t.Errorf("%s: got peers %v, want only a session with host 1's key %s", step.name, device.Peers, key)
		}
	}

	in := b.pod.openPacketSocket("eth0")
	out, uplink := s.externalHost.openPacketSocket("eth0"), b.openPacketSocket("eth0")
	out.send(s.externalHost, slices.Concat(uplink.mac, out.mac, udp4Packet(a.pod.ip[ipv4], b.pod.ip[ipv4], "unencrypted")),
		slices.Concat(uplink.mac, out.mac, udp4Packet(hostIP(ipv4, externalHostNumber), b.pod.ip[ipv4], endMarker)))
	if bytes.Contains(readUntilMarker(t, in.file), []byte("unencrypted")) {
		t.Error("the pod got an unencrypted packet with a pod's source address, want it dropped")
	}

	a.sh("nft list table ip %s | nft --check -f -", encryptionTable)
	a.mustRunInside(func() error { return Reset(a.cniConfDir) })
	if got := a.sh("ip link; ip route; nft list tables"); strings.Contains(got, "tripod") {
		t.Errorf("got %s after a reset, want nothing of noded", got)
	}
}

func TestEncryption_KernelWithoutWireGuard(t *testing.T) {
	if wireguard.Available() {
		t.Skip("needs a kernel without WireGuard")
	}
	s := newSite(t, VXLANAuto)
	a, b := s.hosts[0], s.hosts[1]
	if got := security.PodEncryptionObstacle(a.annotations); !strings.Contains(got, "modprobe wireguard") {
		t.Errorf("got obstacle %q, want the missing module", got)
	}
	a.sh("ip route add default via %s", b.ip[ipv4])
	a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4])()
	s.expectClearText(t, true)
	a.net.cfg.Encrypt = true
	if err := a.runInside(func() error { return a.net.Sync(t.Context()) }); !errors.Is(err, errNoWireGuard) {
		t.Errorf("got %v, want %v", err, errNoWireGuard)
	}
	s.expectClearText(t, false)
	a.restart(ipv4Only)
	s.expectClearText(t, true)
}

func TestEncryption_UnusableKeysAndAddresses(t *testing.T) {
	newNode := func(i int, ip string, key byte) node {
		return node{name: fmt.Sprint("n", i), ips: []netip.Addr{netip.MustParseAddr(ip)}, blocks: []netip.Prefix{netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", i))}, publicKey: wireguard.PublicKey{key}}
	}
	self := newNode(1, "192.0.2.1", 1)
	self.requiresEncryption = true
	p, _ := makePlan(self, uplinks{ipv4: {ip: self.ips[0], onLink: netip.MustParsePrefix("192.0.2.0/24")}},
		[]node{newNode(2, "192.0.2.2", 0), newNode(3, "192.0.2.3", 3), newNode(4, "192.0.2.4", 3), newNode(5, "10.244.2.7", 5)}, VXLANAuto, 0)
	if len(p.routes) != 4 || slices.ContainsFunc(p.routes, func(r route) bool { return r.link != wireGuardName }) {
		t.Errorf("got routes %v, want four through WireGuard", p.routes)
	}
	peers, withoutKey := p.wireGuardPeers(8473, prefixesForFamilies(ipv4Only, podNet), nil)
	if got := abbreviateNames(withoutKey); got != "n2, n3, n4" {
		t.Errorf("got %q without a key, want n2, n3, n4", got)
	}
	if len(peers) != 2 || fmt.Sprint(peers[0].AllowedIPs) != "[10.244.5.0/24]" || peers[1].Endpoint.IsValid() || len(peers[1].AllowedIPs) > 0 {
		t.Errorf("got peers %v, want n5 with only its own pod CIDR, and the shared key without addresses", peers)
	}
	current := map[wireguard.PublicKey]wireguard.Peer{{3}: {AllowedIPs: p.encryption.nodes["n4"].blocks}}
	_, withoutKey = p.wireGuardPeers(8473, prefixesForFamilies(ipv4Only, podNet), current)
	if got := abbreviateNames(withoutKey); got != "n2, n3" {
		t.Errorf("after n3 copied the key of n4: got %q without a key, want n2, n3", got)
	}
}

func TestEncryption_ReportsNodesWithoutSession(t *testing.T) {
	var s encryptionState
	start := time.Now()
	nodes := map[string]node{"up": {publicKey: wireguard.PublicKey{1}}, "blocked": {publicKey: wireguard.PublicKey{2}}}
	peers := map[wireguard.PublicKey]wireguard.Peer{{1}: {LastHandshake: start}}
	for i, want := range []string{"", "blocked"} {
		if got := abbreviateNames(s.nodesWithoutSession(nodes, peers, start.Add(time.Duration(i)*handshakeTimeout))); got != want {
			t.Errorf("check %d: got %q, want %q", i, got, want)
		}
	}
}
