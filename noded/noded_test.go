package noded

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// TestMain runs the tests in a network namespace of their own.
func TestMain(m *testing.M) { nettest.Main(m) }

func TestStatus_ListsEveryProblem(t *testing.T) {
	healthy := Status{Running: true, Joined: true, Ready: "True"}
	healthy.ServingCert = healthy.ServingCert.AddDate(1, 0, 0)
	if p := healthy.Problems(time.Time{}); len(p) != 0 {
		t.Errorf("healthy node: got problems %v, want none", p)
	}
	bad := Status{Running: true, Ready: "False (NetworkNotReady: x)", Network: "no route", Proxy: "stuck", DNS: "port taken", RuntimeProblem: "gone", SyncLoop: "hangs"}
	if p := bad.Problems(time.Time{}); len(p) != 7 {
		t.Errorf("got %d problems, want 7: %v", len(p), p)
	}
}

func TestStatus_ExpiredCertificates(t *testing.T) {
	now := time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)
	s := Status{ClientCert: now.Add(time.Hour), ServingCert: now.Add(time.Hour)}
	if p := s.certificateProblems(now); len(p) != 0 {
		t.Errorf("valid certificates: got problems %v, want none", p)
	}
	p := health.Messages(s.certificateProblems(now.Add(2 * time.Hour)))
	if len(p) != 2 || !strings.Contains(p[0], "noded join TOKEN@HOST") || !strings.Contains(p[0], "timedatectl") {
		t.Errorf("got %v, want two problems, with advice to rejoin and to check the clock", p)
	}
}

func TestSameProxyConfig_IgnoresUnusedSettings(t *testing.T) {
	a := config.Default().Proxy
	b := a
	b.Scheduler = "lc"
	if !sameProxyConfig(a, b) {
		t.Error("scheduler changed in nftables mode: got different, want same")
	}
	a.Mode, b.Mode = "ipvs", "ipvs"
	if sameProxyConfig(a, b) {
		t.Error("scheduler changed in ipvs mode: got same, want different")
	}
	b = a
	b.Mode = "iptables"
	if sameProxyConfig(a, b) {
		t.Error("mode changed: got same, want different")
	}
	b = a
	b.NodePortAddresses = []string{"192.0.2.0/24"}
	if sameProxyConfig(a, b) {
		t.Error("NodePort addresses changed: got same, want different")
	}
}

func TestNodeIP_ConfiguredOrDetected(t *testing.T) {
	c := config.Default()
	c.NodeIP = "192.0.2.5"
	if ip, _, err := nodeIP(c, networks.IPv4, nil); err != nil || ip.String() != "192.0.2.5" {
		t.Errorf("configured: got %v, %v, want 192.0.2.5", ip, err)
	}
	c.NodeIP = ""
	if _, _, err := nodeIP(c, networks.IPv4, nil); err == nil || !strings.Contains(err.Error(), "set nodeIP") {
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
