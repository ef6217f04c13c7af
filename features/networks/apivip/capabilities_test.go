package apivip

import (
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// No test may run on the main thread, because a test changes the namespace and the capabilities of its thread.
func init() { runtime.LockOSThread() }

func TestCanHold_NeedsTheCapabilities(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	prerequisite.Namespaces(t)
	runtime.LockOSThread() // The thread ends with the test.
	must(unix.Unshare(unix.CLONE_NEWNET))
	link := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "site", Flags: net.FlagUp}, PeerName: "switch"}
	must(netlink.LinkAdd(link))
	must(netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(24, 32)}}))
	other, err := netlink.LinkByName(link.PeerName)
	must(err)
	must(netlink.LinkSetUp(other))
	address := Address{IP: "192.0.2.10"}
	poll.Until(t, 10*time.Second, "the peer can hold the address", address.canHold)

	header, sets := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, [2]unix.CapUserData{}
	must(unix.Capset(&header, &sets[0]))
	if address.canHold() {
		t.Error("got a peer that can hold the address without capabilities, want it to hand over the leadership")
	}
}
