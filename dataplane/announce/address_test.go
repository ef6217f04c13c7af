package announce

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// The address is usable immediately. Outgoing connections must not use it as their source, although it is the newest
// address and the longest prefix match, because they would break when it moves.
func TestPut_UsableButNotSourceAddress(t *testing.T) {
	forEachFamily(t, "192.0.2.3", "2001:db8::3", func(t *testing.T, addr string, _, _ netns.NsHandle) {
		a := netip.MustParseAddr(addr)
		link, err := Interface(a)
		must(t, err)
		for range 2 { // Add the address, then renew it.
			must(t, Put(link, a, time.Minute))
			l, err := net.Listen("tcp", net.JoinHostPort(addr, "0"))
			must(t, err)
			l.Close()
			routes, err := netlink.RouteGet(a.Prev().AsSlice())
			must(t, err)
			if own := a.Prev().Prev(); !routes[0].Src.Equal(own.AsSlice()) {
				t.Errorf("connections come from %s, want %s", routes[0].Src, own)
			}
			if put, own, err := Has(link, a); !put || own || err != nil {
				t.Errorf("Has = put %v, own %v, %v; want only put", put, own, err)
			}
		}
	})
}

// A DHCPv6 lease is a /128 address with a lifetime, so it resembles an address added by Put.
func TestHas_DHCPv6Lease(t *testing.T) {
	withVethPair(t, func(_, _ netns.NsHandle) {
		link, err := netlink.LinkByName("a")
		must(t, err)
		leased, network, _ := net.ParseCIDR("2001:db8:7::1/64")
		must(t, netlink.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(leased), ValidLft: 600, PreferedLft: 300}))
		must(t, netlink.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Dst: network, Protocol: unix.RTPROT_RA}))
		if l, err := Interface(netip.MustParseAddr("2001:db8:7::10")); err != nil || l.Attrs().Name != "a" {
			t.Errorf("Interface = %v, %v; want link a", l, err)
		}
		if put, own, err := Has(link, netip.MustParseAddr("2001:db8:7::1")); put || !own || err != nil {
			t.Errorf("Has = put %v, own %v, %v; want only own", put, own, err)
		}
	})
}

func TestHas_RecognizesVIPAddedByOtherVersion(t *testing.T) {
	forEachFamily(t, "192.0.2.3", "2001:db8::3", func(t *testing.T, addr string, _, _ netns.NsHandle) {
		link, err := netlink.LinkByName("a")
		must(t, err)
		for lifetime, want := range map[int]bool{20: true, 3600: false, 0: false} { // 0 means permanent.
			must(t, netlink.AddrReplace(link, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(addr)), Flags: unix.IFA_F_NODAD, ValidLft: lifetime, PreferedLft: lifetime}))
			if put, own, err := Has(link, netip.MustParseAddr(addr)); put != want || own == want || err != nil {
				t.Errorf("lifetime %d s: Has = put %v, own %v, %v; want put %v, own %v", lifetime, put, own, err, want, !want)
			}
		}
	})
}
