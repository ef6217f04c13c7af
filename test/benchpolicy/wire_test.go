package benchpolicy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/figure"
	"github.com/tripod-cluster/tripod/test/plane"
)

const (
	bridge = "cni0"
	port   = 80
)

// wire is two pods on the node's bridge, the server and the client, as sockets of this process. The agents of package
// nettest would be asked over a socket, which takes longer than what is measured.
type wire struct {
	client                     netns.NsHandle
	to                         *unix.SockaddrInet4
	sender, receiver, listener int
}

func newWire(t *testing.T) *wire {
	br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge, Flags: net.FlagUp}}
	must(t, netlink.LinkAdd(br))
	t.Cleanup(func() { _ = netlink.LinkDel(br) })
	pod := func(app int) (ns netns.NsHandle) {
		inside(t, netns.None(), func() (err error) { ns, err = netns.New(); return err })
		cable := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprint("pod", app), MasterIndex: br.Index, Flags: net.FlagUp}, PeerName: "eth0", PeerNamespace: netlink.NsFd(ns)}
		must(t, netlink.LinkAdd(cable))
		t.Cleanup(func() { must(t, errors.Join(netlink.LinkDel(cable), ns.Close())) })
		inside(t, ns, func() error {
			l, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			return errors.Join(netlink.LinkSetUp(l), netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: address(0, app).AsSlice(), Mask: net.CIDRMask(24, 32)}}))
		})
		return ns
	}
	socket := func(ns netns.NsHandle, kind int) (fd int) {
		inside(t, ns, func() (err error) { fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0); return err })
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	server := pod(serverApp)
	w := &wire{client: pod(clientApp), to: &unix.SockaddrInet4{Addr: address(0, serverApp).As4(), Port: port}}
	w.sender, w.receiver, w.listener = socket(w.client, unix.SOCK_DGRAM), socket(server, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK), socket(server, unix.SOCK_STREAM)
	must(t, errors.Join(unix.Bind(w.receiver, w.to), unix.Bind(w.listener, w.to), unix.Listen(w.listener, 16)))
	return w
}

// inside calls f in a network namespace. The thread comes back and lives on: processes that it started would end with it.
func inside(t *testing.T, ns netns.NsHandle, f func() error) {
	runtime.LockOSThread()
	home, err := netns.Get()
	must(t, err)
	defer home.Close()
	if ns.IsOpen() {
		must(t, netns.Set(ns))
	}
	must(t, errors.Join(f(), netns.Set(home)))
	runtime.UnlockOSThread()
}

// await returns when the first of a row of datagrams was sent that all pass, or all do not. None is answered, so each is the
// first of its connection to rules that let established ones pass.
func (w *wire) await(t *testing.T, pass bool) (since time.Time) {
	t.Helper()
	b := []byte{0}
	for row, deadline := 0, time.Now().Add(patience); row < 20; row++ {
		if row == 0 {
			if since = time.Now(); since.After(deadline) {
				t.Fatalf("waited in vain for datagrams to pass: %v", pass)
			}
		}
		must(t, unix.Sendto(w.sender, b, 0, w.to))
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 500_000}, nil) // Go's timers are not that fine
		came := false
		for n, _ := unix.Read(w.receiver, b); n > 0; n, _ = unix.Read(w.receiver, b) {
			came = true
		}
		if came != pass {
			row = -1
		}
	}
	return since
}

// connect is the median time of n connections, in µs.
func (w *wire) connect(t *testing.T, n int) float64 {
	var took []time.Duration
	one := func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		began := time.Now()
		if err := unix.Connect(fd, w.to); err != nil {
			return err
		}
		took = append(took, time.Since(began))
		other, _, err := unix.Accept4(w.listener, unix.SOCK_CLOEXEC)
		if err != nil {
			return err
		}
		return unix.Close(other)
	}
	inside(t, w.client, func() (err error) {
		for err == nil && len(took) < n {
			err = one()
		}
		return err
	})
	return 1000 * figure.Milliseconds(figure.Quantile(took, 0.5))
}

// wipe removes what an engine left in the test's namespace.
func (w *wire) wipe(t *testing.T) {
	c := &nftables.Conn{}
	c.FlushRuleset()
	must(t, c.Flush())
	if out != "" { // the peer's
		plane.Await(t, "the kernel to let go of IP sets", func(ctx context.Context) error { return exec.CommandContext(ctx, "ipset", "destroy").Run() })
	}
	w.await(t, true)
}
