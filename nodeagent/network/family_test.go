package network

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// disableIPv6 sets the sysctl that hardening guides recommend.
func disableIPv6(h *host) { h.sh("echo 1 >%s/all/disable_ipv6", ipv6Conf) }

// addService writes NAT rules like the dataplane's, from port 80 of a Service IP to a pod.
func (h *host) addService(ip string, to *pod) {
	h.t.Helper()
	f := familyOf(netip.MustParseAddr(ip))
	h.sh(`for c in OUTPUT PREROUTING; do %s -t nat -A $c -d %s -p tcp --dport 80 -j DNAT --to '%s'; done
		%[1]s -t nat -A POSTROUTING -s %[4]s -d %[4]s -j MASQUERADE`, iptablesCommand[f], ip, joinHostPort(to.ip[f], 8080), to.ip[f])
}

func TestNetwork_ConnectivityByIPFamily(t *testing.T) {
	for name, k := range map[string]siteConfig{
		"IPv4":                  {podFamilies: ipv4Only, hostFamilies: ipv4Only},
		"IPv4 by VXLAN":         {podFamilies: ipv4Only, hostFamilies: ipv4Only, vxlan: VXLANAlways},
		"IPv6":                  {podFamilies: ipv6Only, hostFamilies: ipv6Only},
		"IPv6 by VXLAN":         {podFamilies: ipv6Only, hostFamilies: ipv6Only, vxlan: VXLANAlways},
		"both":                  {podFamilies: dualStack, hostFamilies: dualStack},
		"both by VXLAN":         {podFamilies: dualStackIPv6First, hostFamilies: dualStackIPv6First, vxlan: VXLANAlways},
		"both on hosts of IPv4": {podFamilies: dualStack, hostFamilies: ipv4Only, beforeFirstSync: disableIPv6},
		"both on hosts of IPv6": {podFamilies: dualStackIPv6First, hostFamilies: ipv6Only},
		"IPv6 as DHCPv6 gives it": {podFamilies: ipv6Only, hostFamilies: ipv6Only, beforeFirstSync: func(h *host) {
			h.sh("ip address del %s/64 dev eth0; ip address add %[1]s/128 dev eth0 nodad; ip route add 2001:db8::/64 dev eth0", h.ip[ipv6])
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := k.buildSite(t)
			a, b := s.hosts[0], s.hosts[1]
			if waits := b.sh("ip address show cni0 tentative scope global") + b.pod.sh("ip address show tentative scope global"); strings.Contains(waits, "tentative") {
				t.Errorf("the first pod has tentative addresses, want none:\n%s", waits)
			}
			localPod := a.addPod(8088)
			for _, m := range []*netNS{b.pod.netNS, localPod.netNS, b.netNS, s.externalHost} {
				m.serveSourceAddress(":8080")
			}
			if len(localPod.ip) != len(k.podFamilies) {
				t.Errorf("got pod IPs %v, want one per IP family", localPod.ip)
			}
			for _, f := range k.podFamilies {
				own, gw := a.pod.ip[f], gateway(a.podCIDR(f)).String()
				hostSeen, podSeen := a.ip[f], own // A node on the same subnet has a return route, so nothing is masqueraded.
				if k.vxlan == VXLANAlways || a.ip[f] == "" {
					hostSeen, podSeen = tunnelAddress(a.podCIDR(f)).String(), a.ip[f]
				}
				a.pod.expectSourceAddress(joinHostPort(b.pod.ip[f], 8080), own)
				a.pod.expectSourceAddress(joinHostPort(localPod.ip[f], 8080), own)
				a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[f])()
				a.expectSourceAddress(joinHostPort(b.pod.ip[f], 8080), hostSeen)
				a.expectSourceAddress(joinHostPort(localPod.ip[f], 8080), gw)
				for i, p := range []*pod{localPod, b.pod} {
					a.addService(serviceIP(f, 7+i), p)
					a.pod.expectSourceAddress(joinHostPort(serviceIP(f, 7+i), 80), own)
					a.expectSourceAddress(joinHostPort(serviceIP(f, 7+i), 80), cmp.Or(a.ip[f], gw))
				}
				localPod.expectSourceAddress(joinHostPort(serviceIP(f, 7), 80), gw) // hairpin
				if a.ip[f] != "" {
					a.pod.expectSourceAddress(joinHostPort(b.ip[f], 8080), podSeen)
					a.pod.expectSourceAddress(joinHostPort(hostIP(f, externalHostNumber), 8080), a.ip[f])
					s.externalHost.expectSourceAddress(joinHostPort(a.ip[f], 8088), hostIP(f, externalHostNumber))
				}
			}
			dns := serviceIP(k.podFamilies[0], 10)
			a.serveSourceAddress(joinHostPort(dns, 53))
			a.pod.expectSourceAddress(joinHostPort(dns, 53), a.pod.ip[k.podFamilies[0]])
			a.expectHint()
		})
	}
}

func TestNetwork_LiveDualStackConversion(t *testing.T) {
	for name, hosts := range map[string][]family{"dual-stack hosts": dualStack, "IPv4 hosts": ipv4Only} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := siteConfig{podFamilies: ipv4Only, hostFamilies: hosts}.buildSite(t)
			a, b := s.hosts[0], s.hosts[1]
			within, out := a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv4]), a.pod.openEchoConnection(s.externalHost, hostIP(ipv4, externalHostNumber))
			step := func(h *host, addresses int) *pod {
				t.Helper()
				a.expectHint()
				b.expectHint()
				p := h.addPod()
				if len(p.ip) != addresses {
					t.Fatalf("got pod IPs %v, want %d", p.ip, addresses)
				}
				within()
				out()
				return p
			}
			a.assignPodCIDRs(dualStack) // Node a gets its IPv6 pod CIDR before its restart, and node b after.
			step(a, 1)
			b.restart(dualStack)
			step(b, 1)
			a.restart(dualStack)
			first := step(a, 2)
			b.assignPodCIDRs(dualStack)
			second := step(b, 2)
			for _, f := range dualStack {
				first.openEchoConnection(second.netNS, second.ip[f])()
			}
			a.pod.openEchoConnection(first.netNS, first.ip[ipv4])()
			if link := first.sh("ip link show eth0"); !strings.Contains(link, "mtu 1500") {
				t.Errorf("got link %s, want MTU 1500 like the existing pods", link)
			}
			a.mustRunInside(func() error { return a.runCNIPlugins("DEL", a.pod) })
			if _, err := os.Stat(filepath.Join(a.ipLeaseDir, cniName, a.pod.ip[ipv4])); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("stat of a deleted pod's lease: got %v, want it removed", err)
			}
		})
	}
}

func TestSync_RestoresIPv6(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: ipv4Only}.buildSite(t)
	a, b := s.hosts[0], s.hosts[1]
	b.pod.serveSourceAddress(":8080")
	a.addService(serviceIP(ipv6, 7), b.pod)
	for _, line := range []string{"echo 1 >" + ipv6Conf + "/all/disable_ipv6", "ip link del " + tunnelName, "ip -6 route flush proto 84", "ip address flush cni0", "ip link set tripod0 down"} {
		a.sh("%s", line)
		a.expectHint()
		a.pod.expectSourceAddress(joinHostPort(serviceIP(ipv6, 7), 80), a.pod.ip[ipv6])
		a.expectSourceAddress(joinHostPort(serviceIP(ipv6, 7), 80), "fd00:244:0:1::1")
	}
}

func TestSync_VXLANModeChangeKeepsConnections(t *testing.T) {
	s := siteConfig{podFamilies: dualStackIPv6First, hostFamilies: dualStackIPv6First}.buildSite(t)
	a, b := s.hosts[0], s.hosts[1]
	talk := a.pod.openEchoConnection(b.pod.netNS, b.pod.ip[ipv6])
	for _, s.vxlan = range []VXLANMode{VXLANAlways, VXLANAuto} {
		a.restart(dualStackIPv6First)
		b.restart(dualStackIPv6First)
		talk()
		a.expectHint()
	}
}

func TestSync_ReportsUnavailableSecondaryIPFamily(t *testing.T) {
	a := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t).hosts[0]
	a.sh("ip address del %s/64 dev eth0", a.ip[ipv6])
	a.expectHint("only one IP family", a.ip[ipv6])

	cfg := a.net.cfg
	cfg.MTU = 1200
	a.mustRunInside(func() (err error) { a.net, err = New(cfg); return err })
	a.expectHint("no IPv6 address", "network.mtu")
	if p := a.addPod(); len(p.ip) != 1 {
		t.Errorf("got pod IPs %v, want one", p.ip)
	}
	cfg.ClusterCIDRs = prefixesForFamilies(dualStackIPv6First, podNet)
	if _, err := New(cfg); err == nil {
		t.Error("New succeeded without the primary IP family, want an error")
	}
}

// sendRouterAdvertisement sends a router advertisement with a default route and an on-link /64 (RFC 4861 section 4.2).
func (s *netNS) sendRouterAdvertisement(link, network string) {
	s.t.Helper()
	s.sh("ip address replace fe80::99/64 dev %s nodad", link)
	s.mustRunInside(func() error {
		fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		msg := slices.Concat([]byte{134, 6: 1, 15: 0}, []byte{3, 4, 64, 0x80, 6: 1, 10: 1, 15: 0}, net.ParseIP(network))
		all := &unix.SockaddrInet6{Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(indexes{}.of(link))}
		return errors.Join(unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255), unix.Sendto(fd, msg, 0, all))
	})
}

func TestNetwork_RouterAdvertisements(t *testing.T) {
	s := siteConfig{podFamilies: ipv4Only, hostFamilies: dualStack}.buildSite(t)
	a := s.hosts[0]
	has := func(m *netNS, route string) bool { return strings.Contains(m.sh("ip -6 route"), route) }
	awaitAdvertisedRoute := func(m, router *netNS, link, network string) {
		t.Helper()
		poll.Until(t, time.Minute, "a route to "+network, func() bool { router.sendRouterAdvertisement(link, network); return has(m, network) })
	}
	awaitAdvertisedRoute(a.netNS, s.externalHost, "eth0", "2001:db8:1::")
	a.assignPodCIDRs(dualStack)
	a.restart(dualStack)
	if !has(a.netNS, "default via") {
		t.Error("the host has lost its default route")
	}
	awaitAdvertisedRoute(a.netNS, s.externalHost, "eth0", "2001:db8:2::")

	a.addPod().sendRouterAdvertisement("eth0", "2001:db8:3::")
	awaitAdvertisedRoute(a.pod.netNS, a.netNS, cniBridge, "2001:db8:4::") // This later advertisement proves that the pod accepts them.
	if has(a.pod.netNS, "2001:db8:3::") || has(a.netNS, "2001:db8:3::") {
		t.Error("a pod's router advertisement was accepted, want it dropped")
	}
}

func TestDNSAddress_NotUsedAsSource(t *testing.T) {
	a := siteConfig{podFamilies: ipv6Only, hostFamilies: ipv6Only}.buildSite(t).hosts[0]
	if route := a.sh("ip route add fd00:97::/64 dev tripod0; ip route get fd00:97::1"); strings.Contains(route, serviceIP(ipv6, 10)) {
		t.Error(route)
	}
}

func TestSetServiceRanges_AddsAndRemovesRoutes(t *testing.T) {
	a := siteConfig{podFamilies: dualStack, hostFamilies: dualStack}.buildSite(t).hosts[0]
	a.pod.serveSourceAddress(":8080")
	more := prefixesForFamilies(dualStack, map[family]string{ipv4: "10.97.0.0/24", ipv6: "fd00:97::/112"})
	a.net.SetServiceRanges(append(prefixesForFamilies(dualStack, serviceNet), more...))
	a.sync()
	a.restart(dualStack) // The API is unreachable, so SetServiceRanges is not called.
	for _, r := range more {
		ip := r.Addr().Next()
		a.addService(ip.String(), a.pod)
		a.expectSourceAddress(joinHostPort(ip.String(), 80), a.ip[familyOf(ip)])
	}
	a.net.SetServiceRanges(nil)
	a.sync()
	if got := a.routes(); strings.Contains(got, "97") || !strings.Contains(got, serviceNet[ipv4]) || !strings.Contains(got, serviceNet[ipv6]) {
		t.Errorf("got routes %s, want only the configured service CIDRs", got)
	}
}
