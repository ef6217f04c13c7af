package announce

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// A client that waits for a watch event, or to be accepted, sends nothing that the next holder could answer with a
// reset.
func TestRelease_ResetsConnections(t *testing.T) {
	forEachFamily(t, "192.0.2.10", "2001:db8::10", func(t *testing.T, addr string, self, other netns.NsHandle) {
		virtual, own := netip.MustParseAddr(addr), addr[:len(addr)-1]
		link, err := Interface(virtual)
		must(t, err)
		must(t, Put(link, virtual, time.Minute))
		// Force a dual-stack listener, which Go does not create while loopback is down.
		dualStack := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
			return raw.Control(func(fd uintptr) { must(t, unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_V6ONLY, 0)) })
		}}
		wildcardListener, err := dualStack.Listen(t.Context(), "tcp6", ":6443")
		must(t, err)
		defer wildcardListener.Close()
		vipListener, err := net.Listen("tcp", net.JoinHostPort(addr, "6444"))
		must(t, err)
		defer vipListener.Close()
		dial := func(host, port string) net.Conn {
			must(t, netns.Set(other))
			c, err := net.DialTimeout("tcp", net.JoinHostPort(host, port), 20*time.Second)
			must(t, errors.Join(err, netns.Set(self)))
			t.Cleanup(func() { c.Close() })
			must(t, c.SetDeadline(time.Now().Add(time.Minute)))
			return c
		}
		accept := func() net.Conn {
			c, err := wildcardListener.Accept()
			must(t, err)
			t.Cleanup(func() { c.Close() })
			return c
		}
		direct, directEnd := dial(own, "6443"), accept()
		served, _ := dial(addr, "6443"), accept()
		waiting := dial(addr, "6444")

		must(t, New(virtual, slog.New(slog.DiscardHandler)).Release())
		for name, c := range map[string]net.Conn{"that is served": served, "that waits to be accepted": waiting} {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
				t.Errorf("client %s: got %v, want ECONNRESET", name, err)
			}
		}
		_, err = directEnd.Write([]byte{1})
		must(t, err)
		if _, err := direct.Read(make([]byte, 1)); err != nil {
			t.Errorf("client of the host's own address: got %v, want no error", err)
		}
	})
}

// Release also resets a client that reconnected between the first reset and the removal of the address.
func TestRelease_ResetsAfterAddressRemoved(t *testing.T) {
	t.Parallel()
	forEachFamily(t, "192.0.2.10", "2001:db8::10", func(t *testing.T, addr string, self, other netns.NsHandle) {
		virtual := netip.MustParseAddr(addr)
		link, err := Interface(virtual)
		must(t, err)
		must(t, Put(link, virtual, time.Minute))
		transparent := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
			return raw.Control(func(fd uintptr) { must(t, unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1)) })
		}}
		l, err := transparent.Listen(t.Context(), "tcp", net.JoinHostPort(addr, "6443"))
		must(t, err)
		defer l.Close()
		var clients []net.Conn
		for range 200 {
			must(t, netns.Set(other))
			c, err := net.DialTimeout("tcp", l.Addr().String(), 20*time.Second)
			must(t, errors.Join(err, netns.Set(self)))
			t.Cleanup(func() { c.Close() })
			must(t, c.SetDeadline(time.Now().Add(10*time.Second))) // before its first keepalive
			clients = append(clients, c)
		}
		served, err := l.Accept()
		must(t, err)
		defer served.Close()
		_, err = Remove(link, virtual)
		must(t, err)
		holder := New(virtual, slog.New(slog.DiscardHandler))

		// Connections are kept while another interface has the address, as with direct server return.
		lo, err := netlink.LinkByName("lo")
		must(t, err)
		others := &netlink.Addr{IPNet: netlink.NewIPNet(virtual.AsSlice())}
		must(t, netlink.AddrAdd(lo, others))
		must(t, holder.Release())
		if _, err := served.Write(nil); err != nil {
			t.Errorf("a connection on an address of another interface: %v", err)
		}
		must(t, netlink.AddrDel(lo, others))

		must(t, holder.Release())
		for i, c := range clients {
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
				t.Fatalf("client %d: got %v, want ECONNRESET", i, err)
			}
		}
	})
}
