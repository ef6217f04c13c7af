package network

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestADropPolicyInForwardDoesNotStopPods(t *testing.T) {
	s := newSite(t, VXLANAuto)
	for _, h := range s.hosts {
		h.iptables("-P", "FORWARD", "DROP")
		h.sync()
	}
	s.hosts[1].pod.serveSourceAddress(":8080")
	s.hosts[0].pod.expectSourceAddress("10.244.2.2:8080", "10.244.1.2")
	// What an operator refuses stays refused: our rules come last.
	s.hosts[0].iptables("-I", "FORWARD", "-p", "tcp", "--dport", "8080", "-j", "REJECT")
	if src, err := s.hosts[0].pod.observedSource("10.244.2.2:8080"); err == nil {
		t.Errorf("a refused connection was made, seen as %s", src)
	}
}

func TestTheDNSAddressIsThePodsOwnNode(t *testing.T) {
	prerequisite.Programs(t, "iptables-save", "ip6tables-save")
	if nettest.ParallelProcess(t) {
		return
	}
	s := newSite(t, VXLANAuto)
	for _, h := range s.hosts {
		h.iptables("-P", "INPUT", "DROP")
		h.serveSourceAddress(dnsIP + ":53")
		h.pod.expectSourceAddress(dnsIP+":53", h.pod.ip[ipv4]) // seen as itself: no way but the node's own
	}
	a := s.hosts[0]
	a.iptables("-P", "INPUT", "ACCEPT") // a host that drops everything does not hear itself
	a.expectSourceAddress(dnsIP+":53", dnsIP)

	// It stays with somebody else's pod network, and comes back with the bridge.
	if err := os.WriteFile(filepath.Join(a.cniConfDir, "05-other.conflist"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	a.mustRunInside(func() error {
		l, err := netlink.LinkByName(serviceBridge)
		if err != nil {
			return err
		}
		return netlink.LinkDel(l)
	})
	a.sync()
	a.pod.expectSourceAddress(dnsIP+":53", a.pod.ip[ipv4])

	// An operator's own server elsewhere: the address is the Services' again.
	a.net.cfg.DNS, a.net.cfg.APIPort = netip.Addr{}, 0
	a.sync()
	if src, err := a.observedSource(dnsIP + ":53"); !errors.Is(err, syscall.EHOSTUNREACH) {
		t.Errorf("the address is left: seen as %q, %v", src, err)
	}
	a.mustRunInside(func() error {
		b, err := exec.Command("iptables-save").CombinedOutput()
		if strings.Contains(string(b), inputChain) {
			return fmt.Errorf("rules are left:\n%s", b)
		}
		return err
	})
}

// routes lists our routes on the host as text.
func (h *host) routes() string {
	var out []string
	h.mustRunInside(func() error {
		rs, err := netlink.RouteListFiltered(netlink.FAMILY_ALL, &netlink.Route{Protocol: RouteProtocol}, netlink.RT_FILTER_PROTOCOL)
		for _, r := range rs {
			out = append(out, fmt.Sprintf("%s via %s", r.Dst, r.Gw))
		}
		return err
	})
	return strings.Join(out, "; ")
}

func TestWhatIsBrokenIsRepairedAndWhatIsGoneIsRemoved(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a, b := s.hosts[0], s.hosts[1]
	b.pod.serveSourceAddress(":8080")
	before := a.routes()
	a.mustRunInside(func() error {
		d, _ := netlink.ParseIPNet("10.244.2.0/24")
		l, err := netlink.LinkByName(serviceBridge)
		if err != nil {
			return err
		}
		return errors.Join(netlink.RouteDel(&netlink.Route{Dst: d}), netlink.LinkDel(l))
	})
	a.iptables("-F", forwardChain)
	a.mustRunInside(removeRules)
	a.mustRunInside(func() error { return routeVia("10.55.0.0/16", "192.0.2.2") }) // an operator's
	a.sync()
	if got := a.routes(); got != before {
		t.Errorf("repaired to %q, was %q", got, before)
	}
	a.pod.expectSourceAddress("10.244.2.2:8080", "10.244.1.2")

	// A node that moved, one that left, one that is new.
	moved := b.node()
	moved.Status.Addresses[0].Address = "192.0.2.77"
	if err := s.store.Update(moved); err != nil {
		t.Fatal(err)
	}
	a.sync()
	if got := a.routes(); !strings.Contains(got, "10.244.2.0/24 via 192.0.2.77") || strings.Contains(got, "via 192.0.2.2;") {
		t.Errorf("moved: %s", got)
	}
	far := b.node()
	far.Name, far.Spec.PodCIDR, far.Spec.PodCIDRs = "far", "10.244.9.0/24", nil
	far.Status.Addresses[0].Address = "203.0.113.9"
	if err := errors.Join(s.store.Delete(moved), s.store.Add(far)); err != nil {
		t.Fatal(err)
	}
	a.sync()
	if got := a.routes(); strings.Contains(got, "10.244.2.0/24") || !strings.Contains(got, "10.244.9.0/24 via 10.244.9.0") {
		t.Errorf("left and new: %s", got)
	}
	if err := s.store.Delete(far); err != nil {
		t.Fatal(err)
	}
	a.sync()
	a.mustRunInside(func() error {
		if _, err := netlink.LinkByName(tunnelName); !errors.As(err, &netlink.LinkNotFoundError{}) {
			return fmt.Errorf("a tunnel to nobody is left: %v", err)
		}
		d, _ := netlink.ParseIPNet("10.55.0.0/16")
		rs, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{Dst: d}, netlink.RT_FILTER_DST)
		if len(rs) != 1 {
			return fmt.Errorf("the operator's route: %v", rs)
		}
		return err
	})
}

func TestAnUnchangedTurnWritesNothing(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAlways}.buildSite(t)
	a := s.hosts[0]
	a.mustRunInside(func() error {
		ch, done := make(chan netlink.RouteUpdate, 16), make(chan struct{})
		if err := netlink.RouteSubscribe(ch, done); err != nil {
			return err
		}
		defer close(done)
		if err := a.net.Sync(context.Background()); err != nil {
			return err
		}
		// A change of our own marks the end of what the turn may have sent.
		if err := routeVia("10.99.0.0/16", "192.0.2.2"); err != nil {
			return err
		}
		for u := range ch {
			if u.Dst.String() == "10.99.0.0/16" {
				return nil
			}
			if u.Protocol == RouteProtocol { // IPv6 routes of fresh links may come at any time
				return fmt.Errorf("a turn without change wrote a route: %v", u)
			}
		}
		return errors.New("no word from netlink")
	})
}

func TestAnOperatorsNetworkWins(t *testing.T) {
	s := newSite(t, VXLANAlways)
	a := s.hosts[0]
	if _, err := os.Stat(filepath.Join(a.cniConfDir, cniFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(a.cniConfDir, "05-other.conflist"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	a.sync()
	if got := a.routes(); got != "10.96.0.0/16 via <nil>" {
		t.Errorf("routes left: %s", got)
	}
	if _, err := os.Stat(filepath.Join(a.cniConfDir, cniFile)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("our CNI configuration is left: %v", err)
	}
	if err := os.Remove(filepath.Join(a.cniConfDir, "05-other.conflist")); err != nil {
		t.Fatal(err)
	}
	a.sync()
	s.hosts[1].pod.serveSourceAddress(":8080")
	a.pod.expectSourceAddress("10.244.2.2:8080", "10.244.1.2")
}

func TestWhatIsMissingIsSaid(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	said := func(want string) {
		t.Helper()
		if err := a.runInside(func() error { return a.net.Sync(context.Background()) }); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	n := a.node()
	n.Spec.PodCIDR, n.Spec.PodCIDRs = "", nil
	if err := s.store.Update(n); err != nil {
		t.Fatal(err)
	}
	said("no pod CIDR yet")
	if err := s.store.Update(a.node()); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(a.cniBinDir, "portmap")); err != nil {
		t.Fatal(err)
	}
	said("apt install containernetworking-plugins")
	a.net.cfg.NodeIPs[0] = netip.MustParseAddr("192.0.2.99")
	said("no interface of this host has the node's address 192.0.2.99")
}

func TestARestartWithoutTheAPIKeepsTheNodeReady(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	unsynced := informers.NewSharedInformerFactory(fake.NewClientset(), 0)
	make := func(conf string) *Network {
		cfg := a.net.cfg
		cfg.CNIConfDir, cfg.Nodes = conf, unsynced.Core().V1().Nodes()
		n, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	again := make(a.cniConfDir)
	if err := again.Ready(); err != nil {
		t.Errorf("after a restart: %v", err)
	}
	before := a.routes()
	a.mustRunInside(func() error { return again.Sync(context.Background()) })
	if got := a.routes(); got != before {
		t.Errorf("routes %q, were %q", got, before)
	}
	first := make(t.TempDir())
	if err := first.Ready(); err == nil {
		t.Error("a host that never had a network is ready")
	}
	if err := a.runInside(func() error { return first.Sync(context.Background()) }); err == nil || !strings.Contains(err.Error(), "list of nodes") {
		t.Errorf("got %v", err)
	}
}

func TestResetLeavesNothing(t *testing.T) {
	prerequisite.Programs(t, "iptables-save", "ip6tables-save")
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAlways}.buildSite(t)
	a := s.hosts[0]
	a.mustRunInside(func() error { return Reset(a.cniConfDir) })
	a.mustRunInside(func() error { return Reset(a.cniConfDir) }) // of nothing
	if got := a.routes(); got != "" {
		t.Errorf("routes left: %s", got)
	}
	a.mustRunInside(func() error {
		for _, name := range []string{tunnelName, serviceBridge, dnsBridge, cniBridge} {
			if _, err := netlink.LinkByName(name); !errors.As(err, &netlink.LinkNotFoundError{}) {
				return fmt.Errorf("%s is left: %v", name, err)
			}
		}
		b, err := exec.Command("sh", "-c", "iptables-save && ip6tables-save").CombinedOutput()
		for _, f := range families {
			if n, err := netrules.CountRules(f, natTable, natChain); n > 0 || err != nil {
				return fmt.Errorf("masquerading of family %d is left: %v", f, err)
			}
		}
		if strings.Contains(strings.ToLower(string(b)), "tripod") {
			return fmt.Errorf("rules are left:\n%s", b)
		}
		return err
	})
}
