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

	"github.com/tripod-cluster/tripod/internal/poll"
)

// switchOffIPv6 is what hardening guides have in /etc/sysctl.d.
func switchOffIPv6(h *host) { h.sh("echo 1 >%s/all/disable_ipv6", ipv6Conf) }

// service is what the dataplane writes for port 80 of an address.
func (h *host) service(ip string, to *pod) {
	h.t.Helper()
	f := familyOf(netip.MustParseAddr(ip))
	h.sh(`for c in OUTPUT PREROUTING; do %s -t nat -A $c -d %s -p tcp --dport 80 -j DNAT --to '%s'; done
		%[1]s -t nat -A POSTROUTING -s %[4]s -d %[4]s -j MASQUERADE`, tool[f], ip, at(to.ip[f], 8080), to.ip[f])
}

func TestWherePacketsGo(t *testing.T) {
	for name, k := range map[string]kind{
		"IPv4":                  {pods: only4, hosts: only4},
		"IPv4 by VXLAN":         {pods: only4, hosts: only4, vxlan: VXLANAlways},
		"IPv6":                  {pods: only6, hosts: only6},
		"IPv6 by VXLAN":         {pods: only6, hosts: only6, vxlan: VXLANAlways},
		"both":                  {pods: both, hosts: both},
		"both by VXLAN":         {pods: sixFirst, hosts: sixFirst, vxlan: VXLANAlways},
		"both on hosts of IPv4": {pods: both, hosts: only4, prepare: switchOffIPv6},
		"both on hosts of IPv6": {pods: sixFirst, hosts: only6},
		"IPv6 as DHCPv6 gives it": {pods: only6, hosts: only6, prepare: func(h *host) {
			h.sh("ip address del %s/64 dev eth0; ip address add %[1]s/128 dev eth0 nodad; ip route add 2001:db8::/64 dev eth0", h.ip[ipv6])
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := k.site(t)
			a, b := s.hosts[0], s.hosts[1]
			if waits := b.sh("ip address show cni0 tentative scope global") + b.pod.sh("ip address show tentative scope global"); strings.Contains(waits, "tentative") {
				t.Errorf("the first pod waits for an address:\n%s", waits)
			}
			near := a.addPod(8088)
			for _, m := range []*space{b.pod.space, near.space, b.space, s.out} {
				m.serve(":8080")
			}
			if len(near.ip) != len(k.pods) {
				t.Errorf("a pod has %v", near.ip)
			}
			for _, f := range k.pods {
				own, gw := a.pod.ip[f], gateway(a.block(f)).String()
				hostSeen, podSeen := a.ip[f], own // a node on the segment knows the way back
				if k.vxlan == VXLANAlways || a.ip[f] == "" {
					hostSeen, podSeen = tunnelAddress(a.block(f)).String(), a.ip[f]
				}
				a.pod.expect(at(b.pod.ip[f], 8080), own)
				a.pod.expect(at(near.ip[f], 8080), own)
				a.pod.talk(b.pod.space, b.pod.ip[f])()
				a.expect(at(b.pod.ip[f], 8080), hostSeen)
				a.expect(at(near.ip[f], 8080), gw)
				for i, p := range []*pod{near, b.pod} {
					a.service(serviceIP(f, 7+i), p)
					a.pod.expect(at(serviceIP(f, 7+i), 80), own)
					a.expect(at(serviceIP(f, 7+i), 80), cmp.Or(a.ip[f], gw))
				}
				near.expect(at(serviceIP(f, 7), 80), gw) // itself
				if a.ip[f] != "" {
					a.pod.expect(at(b.ip[f], 8080), podSeen)
					a.pod.expect(at(hostIP(f, outside), 8080), a.ip[f])
					s.out.expect(at(a.ip[f], 8088), hostIP(f, outside))
				}
			}
			dns := serviceIP(k.pods[0], 10)
			a.serve(at(dns, 53))
			a.pod.expect(at(dns, 53), a.pod.ip[k.pods[0]])
			a.hinted()
		})
	}
}

func TestALivingClusterGainsIPv6(t *testing.T) {
	for name, hosts := range map[string][]family{"hosts have it": both, "hosts lack it": only4} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := kind{pods: only4, hosts: hosts}.site(t)
			a, b := s.hosts[0], s.hosts[1]
			within, out := a.pod.talk(b.pod.space, b.pod.ip[ipv4]), a.pod.talk(s.out, hostIP(ipv4, outside))
			step := func(h *host, addresses int) *pod {
				t.Helper()
				a.hinted()
				b.hinted()
				p := h.addPod()
				if len(p.ip) != addresses {
					t.Fatalf("a new pod has %v", p.ip)
				}
				within()
				out()
				return p
			}
			a.assign(both) // one has its block before its restart, the other after
			step(a, 1)
			b.restart(both)
			step(b, 1)
			a.restart(both)
			first := step(a, 2)
			b.assign(both)
			second := step(b, 2)
			for _, f := range both {
				first.talk(second.space, second.ip[f])()
			}
			a.pod.talk(first.space, first.ip[ipv4])()
			if link := first.sh("ip link show eth0"); !strings.Contains(link, "mtu 1500") {
				t.Errorf("new pods do not take all that old ones send: %s", link)
			}
			a.do(func() error { return a.cni("DEL", a.pod) })
			if _, err := os.Stat(filepath.Join(a.leases, cniName, a.pod.ip[ipv4])); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the address of an old pod that ended: %v", err)
			}
		})
	}
}

func TestIPv6ThatOthersRemoveComesBack(t *testing.T) {
	s := kind{pods: both, hosts: only4}.site(t)
	a, b := s.hosts[0], s.hosts[1]
	b.pod.serve(":8080")
	a.service(serviceIP(ipv6, 7), b.pod)
	for _, line := range []string{"echo 1 >" + ipv6Conf + "/all/disable_ipv6", "ip link del " + tunnelName, "ip -6 route flush proto 84", "ip address flush cni0", "ip link set tripod0 down"} {
		a.sh("%s", line)
		a.hinted()
		a.pod.expect(at(serviceIP(ipv6, 7), 80), a.pod.ip[ipv6])
		a.expect(at(serviceIP(ipv6, 7), 80), "fd00:244:0:1::1")
	}
}

func TestRoutesMoveIntoTheTunnelAndBack(t *testing.T) {
	s := kind{pods: sixFirst, hosts: sixFirst}.site(t)
	a, b := s.hosts[0], s.hosts[1]
	talk := a.pod.talk(b.pod.space, b.pod.ip[ipv6])
	for _, s.vxlan = range []VXLANMode{VXLANAlways, VXLANAuto} {
		a.restart(sixFirst)
		b.restart(sixFirst)
		talk()
		a.hinted()
	}
}

func TestANodeGoesOnWithoutItsSecondFamily(t *testing.T) {
	a := kind{pods: both, hosts: both}.site(t).hosts[0]
	a.sh("ip address del %s/64 dev eth0", a.ip[ipv6])
	a.hinted("one family only", a.ip[ipv6])

	cfg := a.net.cfg
	cfg.MTU = 1200
	a.do(func() (err error) { a.net, err = New(cfg); return err })
	a.hinted("no IPv6 address", "network.mtu")
	if p := a.addPod(); len(p.ip) != 1 {
		t.Errorf("a pod has %v", p.ip)
	}
	cfg.ClusterCIDRs = prefixes(sixFirst, podNet)
	if _, err := New(cfg); err == nil {
		t.Error("accepted without its first family")
	}
}

// advertise says on a link that the sender is its default router, and that a /64 is on it (RFC 4861, 4.2).
func (s *space) advertise(link, network string) {
	s.t.Helper()
	s.sh("ip address replace fe80::99/64 dev %s nodad", link)
	s.do(func() error {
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

func TestHostsHearRoutersAndNobodyHearsPods(t *testing.T) {
	s := kind{pods: only4, hosts: both}.site(t)
	a := s.hosts[0]
	has := func(m *space, route string) bool { return strings.Contains(m.sh("ip -6 route"), route) }
	hears := func(m, router *space, link, network string) {
		t.Helper()
		poll.Until(t, time.Minute, "a route to "+network, func() bool { router.advertise(link, network); return has(m, network) })
	}
	hears(a.space, s.out, "eth0", "2001:db8:1::")
	a.assign(both)
	a.restart(both)
	if !has(a.space, "default via") {
		t.Error("the host has lost its default route")
	}
	hears(a.space, s.out, "eth0", "2001:db8:2::")

	a.addPod().advertise("eth0", "2001:db8:3::")
	hears(a.pod.space, a.space, cniBridge, "2001:db8:4::") // it listens, and this came later
	if has(a.pod.space, "2001:db8:3::") || has(a.space, "2001:db8:3::") {
		t.Error("a pod was taken for a router")
	}
}

func TestTheDNSAddressIsNoSource(t *testing.T) {
	a := kind{pods: only6, hosts: only6}.site(t).hosts[0]
	if way := a.sh("ip route add fd00:97::/64 dev tripod0; ip route get fd00:97::1"); strings.Contains(way, serviceIP(ipv6, 10)) {
		t.Error(way)
	}
}

func TestFurtherServiceRangesAreRouted(t *testing.T) {
	a := kind{pods: both, hosts: both}.site(t).hosts[0]
	a.pod.serve(":8080")
	more := prefixes(both, map[family]string{ipv4: "10.97.0.0/24", ipv6: "fd00:97::/112"})
	a.net.SetServiceRanges(append(prefixes(both, serviceNet), more...))
	a.sync()
	a.restart(both) // and the API is away
	for _, r := range more {
		ip := r.Addr().Next()
		a.service(ip.String(), a.pod)
		a.expect(at(ip.String(), 80), a.ip[familyOf(ip)])
	}
	a.net.SetServiceRanges(nil)
	a.sync()
	if got := a.routes(); strings.Contains(got, "97") || !strings.Contains(got, serviceNet[ipv4]) || !strings.Contains(got, serviceNet[ipv6]) {
		t.Errorf("routes: %s", got)
	}
}
