package vip

import (
	"bufio"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// The port on the virtual address is open where the address is not, beside that of all addresses, and stays so while
// its process is away: who comes meanwhile is served by the next one.
func TestPortOfTheVirtualAddressOutlivesItsProcess(t *testing.T) {
	prerequisite.Root(t) // for IP_TRANSPARENT
	away, err := Listen(netip.MustParseAddrPort("192.0.2.1:0"), nil)
	if err != nil {
		t.Fatalf("an address that no interface has: %v", err)
	}
	port := away.Addr().(*net.TCPAddr).Port
	defer away.Close()
	all, err := Listen(netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(port)), nil)
	if err != nil {
		t.Fatalf("all addresses beside it: %v", err)
	}
	defer all.Close()

	here := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.9"), uint16(port))
	first, err := Listen(here, nil)
	if err != nil {
		t.Fatal(err)
	}
	held, err := first.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	first.Close()
	c, err := net.Dial("tcp", here.String())
	if err != nil {
		t.Fatalf("refused while nobody serves: %v", err)
	}
	defer c.Close()
	next, err := Listen(here, held)
	if err != nil {
		t.Fatal(err)
	}
	defer next.Close()
	s, err := next.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	raw, err := s.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	transparent := 0
	if cerr := raw.Control(func(fd uintptr) { transparent, err = unix.GetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT) }); cerr != nil || err != nil || transparent != 1 {
		t.Errorf("the connection could not be reset once its address is gone: %v, %v", cerr, err)
	}
	fmt.Fprintln(s, "served")
	if got, err := bufio.NewReader(c).ReadString('\n'); err != nil || got != "served\n" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestSocketOfAnotherAddressIsNotTakenOver(t *testing.T) {
	old, err := Listen(netip.MustParseAddrPort("127.0.0.9:0"), nil)
	if err != nil {
		t.Fatal(err)
	}
	held, err := old.(*net.TCPListener).File()
	if err != nil {
		t.Fatal(err)
	}
	old.Close()
	want := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.10"), old.Addr().(*net.TCPAddr).AddrPort().Port())
	l, err := Listen(want, held)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if l.Addr().String() != want.String() {
		t.Errorf("listens on %s, want %s", l.Addr(), want)
	}
	if c, err := net.Dial("tcp", old.Addr().String()); err == nil {
		c.Close()
		t.Error("the old socket is still open")
	}
}
