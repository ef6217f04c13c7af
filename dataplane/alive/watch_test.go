package alive

import (
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestMain(m *testing.M) { nettest.Main(m) }

var (
	one, two, three = netip.MustParseAddr("10.9.0.1"), netip.MustParseAddr("10.9.0.2"), netip.MustParseAddr("10.9.0.3")
)

// addHost simulates a running host by adding its address to loopback. The returned function removes it.
func addHost(t *testing.T, a netip.Addr) (powerOff func()) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}, Flags: syscall.IFA_F_NODAD}
	if err := netlink.AddrAdd(lo, addr); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); ; runtime.Gosched() { // The local route of an IPv6 address appears slightly later.
		if r, err := netlink.RouteGet(a.AsSlice()); err == nil && r[0].Type == syscall.RTN_LOCAL {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("timed out waiting for the local route of %s", a)
		}
	}
	gone := false
	powerOff = func() {
		if !gone {
			gone = true
			if err := netlink.AddrDel(lo, addr); err != nil {
				t.Error(err)
			}
		}
	}
	t.Cleanup(powerOff)
	return powerOff
}

func TestWatch_PowerLossAndRecovery(t *testing.T) {
	addHost(t, one)
	addHost(t, two)
	powerOff := addHost(t, three)
	changed := make(chan struct{}, 10)
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	w.Notify(func() { changed <- struct{}{} })
	w.Set(map[string]netip.Addr{"one": one, "two": two, "three": three, "never": netip.MustParseAddr("10.9.0.4")})
	done := make(chan error, 1)
	go func() { done <- w.Run(t.Context()) }()
	next := func(why string, want ...string) {
		t.Helper()
		select {
		case <-changed:
			if got := w.Silent(); !slices.Equal(got, want) {
				t.Fatalf("%s: %q are silent, want %q", why, got, want)
			}
		case err := <-done:
			t.Fatal(err)
		case <-time.After(time.Minute):
			t.Fatalf("%s: timed out waiting for a notification", why)
		}
	}
	replied := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.table.hosts[two].everReplied && w.table.hosts[three].everReplied
	}
	poll.Until(t, time.Minute, "a ping is answered", replied, poll.Every(pingInterval))
	powerOff()
	next("power lost", "three")
	w.mu.Lock()
	w.table.hosts[three].silentSince = time.Now().Add(-time.Minute) // That is long enough for a reboot.
	w.mu.Unlock()
	addHost(t, three)
	l, err := net.Listen("tcp", netip.AddrPortFrom(three, 10250).String())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var starting atomic.Bool
	starting.Store(true)
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Listener, server.Config.ErrorLog = ReportStarting(l, starting.Load), log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	poll.Until(t, time.Minute, "noded accepts a connection", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		answered := w.table.hosts[three]
		return answered.nodedStarting || !answered.nodedSeenAt.IsZero()
	}, poll.Every(pingInterval))
	w.Reported("three", time.Now())
	w.mu.Lock()
	if !w.table.hosts[three].awaitsNoded() {
		t.Error("got a host that counts as returned, want one that is still starting")
	}
	w.mu.Unlock()
	starting.Store(false)
	next("power back")
}

func TestSocket_HintDelivery(t *testing.T) {
	t.Run("IPv4", func(t *testing.T) { testHintDelivery(t, one, two, three) })
	t.Run("IPv6", func(t *testing.T) {
		testHintDelivery(t, netip.MustParseAddr("fd00:9::1"), netip.MustParseAddr("fd00:9::2"), netip.MustParseAddr("fd00:9::3"))
	})
}

func testHintDelivery(t *testing.T, one, two, three netip.Addr) {
	t.Helper()
	addHost(t, one)
	addHost(t, two)
	a, err := openSocket(one)
	if err != nil {
		t.Fatal(err)
	}
	defer a.close()
	b, err := openSocket(two)
	if err != nil {
		t.Fatal(err)
	}
	defer b.close()
	if err := a.sendHint([]netip.Addr{two}, three); err != nil {
		t.Fatal(err)
	}
	// Loopback delivers packets synchronously.
	var got [][2]netip.Addr
	b.receive(func(from netip.Addr) { t.Errorf("got an unexpected reply from %s", from) },
		func(from, at netip.Addr) { got = append(got, [2]netip.Addr{from, at}) })
	if want := [][2]netip.Addr{{one, three}}; !slices.Equal(got, want) {
		t.Errorf("got hints %v, want %v", got, want)
	}
	if unsent, err := a.ping([]netip.Addr{two}); err != nil || len(unsent) > 0 {
		t.Fatal(unsent, err)
	}
	answers := 0
	a.receive(func(netip.Addr) { answers++ }, func(netip.Addr, netip.Addr) { t.Error("got an unexpected hint") })
	if answers != 2 { // one for the ping and one for the hint
		t.Errorf("%d answers, want 2", answers)
	}
}

// Pings to a dead rack wait for ARP until the send buffer is full. Hosts that cannot be pinged as a result must not
// become silent.
func TestWatch_FullSendBufferMarksNoHostSilent(t *testing.T) {
	cable := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "rack0"}, PeerName: "rack1"}
	if err := netlink.LinkAdd(cable); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = netlink.LinkDel(cable) })
	for _, name := range []string{"rack0", "rack1"} {
		l, err := netlink.LinkByName(name)
		if err != nil {
			t.Fatal(err)
		}
		if name == "rack0" {
			if err := netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 8, 0, 1), Mask: net.CIDRMask(16, 32)}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := netlink.LinkSetUp(l); err != nil {
			t.Fatal(err)
		}
	}
	addHost(t, one)
	addHost(t, two)
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	nodes := map[string]netip.Addr{"two": two}
	for i := range 100 {
		a := netip.AddrFrom4([4]byte{10, 8, 1, byte(i)})
		nodes[a.String()] = a
	}
	w.Set(nodes)
	s, err := openSocket(one)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if err := syscall.SetsockoptInt(s.fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 100<<10); err != nil { // Many kernels limit the buffer; this size is scaled to a small rack.
		t.Fatal(err)
	}
	w.table.onReply(two, time.Now())
	var dials sync.WaitGroup
	t.Cleanup(dials.Wait)
	// Run the rounds without a delay, because loopback replies arrive immediately.
	for range 3 * silentThreshold {
		for _, h := range w.table.sortedHosts {
			h.hintRoundsLeft = pingRoundsAfterHint // Simulate hints about the whole rack.
		}
		if err := w.runPingRound(t.Context(), s, &dials); err != nil {
			t.Fatal(err)
		}
		if got := w.Silent(); len(got) > 0 {
			t.Fatalf("got silent nodes %q, want none", got)
		}
	}
}

// A firewall that starts to drop all or most pings makes no host silent.
func TestWatch_FirewallDropsMarkNoHostSilent(t *testing.T) {
	addHost(t, one)
	addHost(t, two)
	addHost(t, three)
	l, err := net.Listen("tcp", netip.AddrPortFrom(three, 10250).String()) // noded runs on host three but not on host two.
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	w.Set(map[string]netip.Addr{"two": two, "three": three})
	go func() { _ = w.Run(t.Context()) }()
	replied := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		n := 0
		for _, h := range w.table.hosts {
			if h.everReplied {
				n++
			}
		}
		return n
	}
	wait := func(what string, want int) {
		t.Helper()
		poll.UntilEqual(t, 30*time.Second, what+": the number of hosts that answer pings", want, replied, poll.Every(pingInterval/10))
	}
	const ignore = "/proc/sys/net/ipv4/icmp_echo_ignore_all"
	t.Cleanup(func() { _ = os.WriteFile(ignore, []byte("0"), 0o644) })
	wait("at first", 2)
	if err := os.WriteFile(ignore, []byte("1"), 0o644); err != nil {
		t.Fatal(err)
	}
	wait("without pings", 0)
	if got := w.Silent(); len(got) > 0 {
		t.Errorf("got silent nodes %q, want none", got)
	}
	if err := os.WriteFile(ignore, []byte("0"), 0o644); err != nil {
		t.Fatal(err)
	}
	wait("with pings again", 2)
}

// After a restart, noded immediately knows the dead hosts, and notices those that have recovered.
func TestWatch_RestoresDeadNodesAfterRestart(t *testing.T) {
	addHost(t, one)
	addHost(t, two)
	file := filepath.Join(t.TempDir(), "hosts.json")
	start := func() *Watch {
		w, err := New(Config{Self: one, StateFile: file})
		if err != nil {
			t.Fatal(err)
		}
		return w
	}
	nodes := map[string]netip.Addr{"two": two, "three": three}
	run := func(w *Watch, until ...string) {
		t.Helper()
		changed := make(chan struct{}, 10)
		w.Notify(func() { changed <- struct{}{} })
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- w.Run(ctx) }()
		for !slices.Equal(w.Silent(), until) {
			select {
			case <-changed:
			case <-time.After(time.Minute):
				t.Fatalf("%q are silent, want %q", w.Silent(), until)
			}
		}
		stop()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	w := start()
	w.Set(nodes)
	for _, a := range []netip.Addr{two, three} {
		w.table.onReply(a, time.Now())
	}
	run(w, "three")
	w = start()
	for _, when := range []string{"before the nodes are known", "when they are"} {
		if got := w.Silent(); !slices.Equal(got, []string{"three"}) || w.Alive("three") || !w.Alive("two") {
			t.Fatalf("after a restart, %s: silent %q, Alive(three) %v, Alive(two) %v; want only three dead", when, got, w.Alive("three"), w.Alive("two"))
		}
		w.Set(nodes)
	}
	addHost(t, three)
	run(w)
	if w = start(); len(w.Silent()) > 0 {
		t.Errorf("got silent nodes %q, want none", w.Silent())
	}
}

// A host that rejoined under another name leaves a stale Node with the same address.
func TestWatch_NodesSharingAnAddress(t *testing.T) {
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	w.Set(map[string]netip.Addr{"old": two, "new": two})
	now := time.Now()
	w.table.onReply(two, now)
	for range 2 * silentThreshold {
		w.table.evaluateRound(now)
	}
	if got := w.Silent(); !slices.Equal(got, []string{"new", "old"}) {
		t.Errorf("%q are silent, want both", got)
	}
}
