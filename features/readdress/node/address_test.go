package node

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestFirstNonVirtualAddress_SkipsVirtualIPs(t *testing.T) {
	for _, x := range []struct {
		addrs []string
		want  string
	}{
		{[]string{"192.0.2.100/32", "192.0.2.1/24", "192.0.2.2/24"}, "192.0.2.1"},
		{[]string{"192.0.2.1/24", "192.0.2.100/32"}, "192.0.2.1"},
		{[]string{"10.0.0.5/32", "10.0.0.9/32"}, "10.0.0.5"},
	} {
		var all []netip.Prefix
		for _, s := range x.addrs {
			all = append(all, netip.MustParsePrefix(s))
		}
		if got := firstNonVirtualAddress(all); got.String() != x.want {
			t.Errorf("%v: got %s, want %s", x.addrs, got, x.want)
		}
	}
}

func TestMain(m *testing.M) { nettest.Main(m) }

func TestNodeIP_ConfiguredOrDetected(t *testing.T) {
	c := config.Default()
	c.NodeIP = "192.0.2.5"
	if ip, _, err := NodeIP(c, networks.IPv4, nil); err != nil || ip.String() != "192.0.2.5" {
		t.Errorf("configured: got %v, %v, want 192.0.2.5", ip, err)
	}
	c.NodeIP = ""
	if _, _, err := NodeIP(c, networks.IPv4, nil); err == nil || !strings.Contains(err.Error(), "set nodeIP") {
		t.Errorf("without peers: got %v, want advice to set nodeIP", err)
	}
	// The interface's first address is chosen, whichever address the route uses.
	l := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "uplink"}}
	if err := netlink.LinkAdd(l); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := netlink.LinkDel(l); err != nil {
			t.Error(err)
		}
	}()
	for _, a := range []string{"192.0.2.1/24", "198.51.100.1/24", "192.0.2.10/24"} {
		ad, err := netlink.ParseAddr(a)
		if err == nil {
			err = netlink.AddrAdd(l, ad)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, a := range []struct {
		prefix    string
		preferred int
	}{{"2001:db8::10/128", 0}, {"2001:db8::1/64", 600}, {"2001:db8::2/64", 600}} { // the first one looks like a virtual IP
		ad, err := netlink.ParseAddr(a.prefix)
		if err == nil {
			ad.Flags, ad.ValidLft, ad.PreferedLft = syscall.IFA_F_NODAD, 600, a.preferred
			err = errors.Join(netlink.LinkSetUp(l), netlink.AddrAdd(l, ad))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := interfaceAddresses(netip.MustParseAddr("203.0.113.77"), networks.IPv4); err == nil {
		t.Error("unassigned address: got no error, want one")
	}
	v4, v6 := networks.IPv4, networks.IPv6
	for _, x := range []struct {
		nets      networks.Networks
		set, want string
	}{
		{networks.Default(v4), "", "[192.0.2.1]"},
		{networks.Default(v6), "", "[2001:db8::1]"},
		{networks.Default(v4, v6), "", "[192.0.2.1 2001:db8::1]"},
		{networks.Default(v6, v4), "", "[2001:db8::1 192.0.2.1]"},
		{networks.Default(v4, v6), "2001:db8::2, 198.51.100.1", "[198.51.100.1 2001:db8::2]"},
		{networks.Default(v4, v6), "203.0.113.1", "[203.0.113.1]"},
	} {
		c.NodeIP = x.set
		if got, err := nodeIPs(c, x.nets, []string{"192.0.2.10:6443", "[2001:db8::7]:6443"}); err != nil || fmt.Sprint(got) != x.want {
			t.Errorf("%s, nodeIP %q: got %v, %v, want %s", x.nets, x.set, got, err, x.want)
		}
	}
}

func TestSecondaryIPTracker_DetectsChanges(t *testing.T) {
	first := netip.MustParseAddr("192.0.2.1")
	has := map[rune][]netip.Addr{'a': {netip.MustParseAddr("2001:db8::a")}, 'b': {netip.MustParseAddr("2001:db8::b")}}
	// Each character is the host's secondary address (- for none): first at startup, then at each check.
	for history, want := range map[string]bool{"-----": false, "-a": true, "aa": false, "ab": true, "a--a--": false, "a---": true} {
		w, got := secondaryIPTracker{ips: append([]netip.Addr{first}, has[rune(history[0])]...)}, false
		for _, c := range history[1:] {
			got = got || w.nodeIPsOutdated(has[c])
		}
		if got != want {
			t.Errorf("%s: got restart=%t, want %t", history, got, want)
		}
	}
}
