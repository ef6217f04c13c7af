package vip

import (
	"errors"
	"log/slog"
	"net/netip"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestHolder_ReleasesTheAddressFromItsInterface(t *testing.T) {
	prerequisite.Namespaces(t)
	runtime.LockOSThread() // never unlocked, so the thread and its network namespace end with the test
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Fatalf("make a network namespace, which needs root: %v", err)
	}
	addr := netip.MustParseAddr("192.0.2.10")
	if _, err := Interface(addr); !errors.Is(err, announce.ErrNoNetwork) {
		t.Fatalf("without a network: got %v, want %v", err, announce.ErrNoNetwork)
	}
	veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}, PeerName: "peer0"}
	own, err := netlink.ParseAddr("192.0.2.1/24")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(netlink.LinkAdd(veth), netlink.AddrAdd(veth, own), netlink.LinkSetUp(veth)); err != nil {
		t.Fatal(err)
	}
	link, err := Interface(addr)
	if err != nil || link.Attrs().Name != veth.Name {
		t.Fatalf("got the interface %v (%v), want %s", link, err, veth.Name)
	}
	if err := announce.Put(link, addr, 10*Lifetime); err != nil {
		t.Fatal(err)
	}
	if err := New(addr, slog.New(slog.DiscardHandler)).Release(); err != nil {
		t.Fatal(err)
	}
	if present, _, err := announce.Has(link, addr); err != nil || present {
		t.Errorf("after Release: got present = %v (%v), want false", present, err)
	}
}
