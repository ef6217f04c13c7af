package alive

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/poll"
)

func TestMain(m *testing.M) { nettest.Main(m) }

var (
	one, two, three = netip.MustParseAddr("10.9.0.1"), netip.MustParseAddr("10.9.0.2"), netip.MustParseAddr("10.9.0.3")
)

// lives gives the kernel of this namespace an address to answer at; the returned function takes it away.
func lives(t *testing.T, a netip.Addr) (ends func()) {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: a.AsSlice(), Mask: net.CIDRMask(a.BitLen(), a.BitLen())}, Flags: syscall.IFA_F_NODAD}
	if err := netlink.AddrAdd(lo, addr); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(time.Minute); ; runtime.Gosched() { // the route to an address of IPv6 comes a moment after it
		if r, err := netlink.RouteGet(a.AsSlice()); err == nil && r[0].Type == syscall.RTN_LOCAL {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("%s does not become this host's own", a)
		}
	}
	gone := false
	ends = func() {
		if !gone {
			gone = true
			if err := netlink.AddrDel(lo, addr); err != nil {
				t.Error(err)
			}
		}
	}
	t.Cleanup(ends)
	return ends
}

func TestAHostWithoutPowerIsSilent(t *testing.T) {
	lives(t, one)
	lives(t, two)
	ends := lives(t, three)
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
			t.Fatalf("%s: no word of it", why)
		}
	}
	heard := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.table.hosts[two].heard && w.table.hosts[three].heard
	}
	poll.Until(t, time.Minute, "a ping is answered", heard, poll.Every(every))
	ends()
	next("power lost", "three")
	lives(t, three)
	l, err := net.Listen("tcp", netip.AddrPortFrom(three, 10250).String())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	next("power back")
}

func TestWordOfAHostReachesTheOthers(t *testing.T) {
	t.Run("IPv4", func(t *testing.T) { wordReaches(t, one, two, three) })
	t.Run("IPv6", func(t *testing.T) {
		wordReaches(t, netip.MustParseAddr("fd00:9::1"), netip.MustParseAddr("fd00:9::2"), netip.MustParseAddr("fd00:9::3"))
	})
}

func wordReaches(t *testing.T, one, two, three netip.Addr) {
	t.Helper()
	lives(t, one)
	lives(t, two)
	a, err := open(one)
	if err != nil {
		t.Fatal(err)
	}
	defer a.close()
	b, err := open(two)
	if err != nil {
		t.Fatal(err)
	}
	defer b.close()
	if err := a.tell([]netip.Addr{two}, three); err != nil {
		t.Fatal(err)
	}
	// Over the loopback a packet is there when it is sent.
	var got [][2]netip.Addr
	if err := b.receive(func(from netip.Addr) { t.Errorf("an answer of %s to no question", from) },
		func(from, at netip.Addr) { got = append(got, [2]netip.Addr{from, at}) }); err != nil {
		t.Fatal(err)
	}
	if want := [][2]netip.Addr{{one, three}}; !slices.Equal(got, want) {
		t.Errorf("word that came: %v, want %v", got, want)
	}
	if unasked, err := a.ping([]netip.Addr{two}); err != nil || len(unasked) > 0 {
		t.Fatal(unasked, err)
	}
	answers := 0
	if err := a.receive(func(netip.Addr) { answers++ }, func(netip.Addr, netip.Addr) { t.Error("a ping taken for word of a host") }); err != nil {
		t.Fatal(err)
	}
	if answers != 2 { // of the ping, and of the word
		t.Errorf("%d answers, want 2", answers)
	}
}

// A rack that dies leaves pings behind that wait for its hosts' Ethernet addresses, until this host may send no more.
// Those that it cannot ask are not silent for that.
func TestADeadRackDoesNotSilenceTheLiving(t *testing.T) {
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
	lives(t, one)
	lives(t, two)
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
	s, err := open(one)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	if err := s.conn.SetWriteBuffer(100 << 10); err != nil { // what many kernels allow at most, for a smaller rack
		t.Fatal(err)
	}
	w.table.answered(two, time.Now())
	var dials sync.WaitGroup
	t.Cleanup(dials.Wait)
	// Rounds as Run makes them, but without a pause: over the loopback an answer is there at once, if there is one.
	for range 3 * silent {
		for _, h := range w.table.sorted {
			h.looks = looks // word of the whole rack came
		}
		if err := w.round(t.Context(), s, &dials); err != nil {
			t.Fatal(err)
		}
		if got := w.Silent(); len(got) > 0 {
			t.Fatalf("%q are silent", got)
		}
	}
}

// A firewall that begins to drop pings, or most of them, ends nobody.
func TestWhoDropsPingsLives(t *testing.T) {
	lives(t, one)
	lives(t, two)
	lives(t, three)
	l, err := net.Listen("tcp", netip.AddrPortFrom(three, 10250).String()) // and at two its noded is away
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
	heard := func() int {
		w.mu.Lock()
		defer w.mu.Unlock()
		n := 0
		for _, h := range w.table.hosts {
			if h.heard {
				n++
			}
		}
		return n
	}
	wait := func(what string, want int) {
		t.Helper()
		poll.UntilEqual(t, 30*time.Second, what+": the number of hosts that answer pings", want, heard, poll.Every(every/10))
	}
	const ignore = "/proc/sys/net/ipv4/icmp_echo_ignore_all"
	t.Cleanup(func() { _ = os.WriteFile(ignore, []byte("0"), 0o644) })
	wait("at first", 2)
	if err := os.WriteFile(ignore, []byte("1"), 0o644); err != nil {
		t.Fatal(err)
	}
	wait("without pings", 0)
	if got := w.Silent(); len(got) > 0 {
		t.Errorf("%q are silent", got)
	}
	if err := os.WriteFile(ignore, []byte("0"), 0o644); err != nil {
		t.Fatal(err)
	}
	wait("with pings again", 2)
}

// noded may restart while a host is dead. It knows that one as dead from the start, and who is back since, at once.
func TestARestartForgetsNoDeadHost(t *testing.T) {
	lives(t, one)
	lives(t, two)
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
		w.table.answered(a, time.Now())
	}
	run(w, "three")
	w = start()
	for _, when := range []string{"before the nodes are known", "when they are"} {
		if got := w.Silent(); !slices.Equal(got, []string{"three"}) || w.Alive("three") || !w.Alive("two") {
			t.Fatalf("after a restart, %s, %q are silent; three lives: %v, two: %v", when, got, w.Alive("three"), w.Alive("two"))
		}
		w.Set(nodes)
	}
	lives(t, three)
	run(w)
	if w = start(); len(w.Silent()) > 0 {
		t.Errorf("%q are silent still", w.Silent())
	}
}

// A host that joined by another name leaves a Node behind that has its address.
func TestNodesOfOneAddressAreSilentTogether(t *testing.T) {
	w, err := New(Config{Self: one})
	if err != nil {
		t.Fatal(err)
	}
	w.Set(map[string]netip.Addr{"old": two, "new": two})
	now := time.Now()
	w.table.answered(two, now)
	for range 2 * silent {
		w.table.round(now)
	}
	if got := w.Silent(); !slices.Equal(got, []string{"new", "old"}) {
		t.Errorf("%q are silent, want both", got)
	}
}
