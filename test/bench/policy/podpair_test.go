//go:build system

package policy

import (
	"errors"
	"fmt"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

const (
	bridge = "cni0"
	port   = 80
)

// podPair simulates a server pod and a client pod on the node's bridge with sockets of this process. A round trip to
// the agents of package nettest would take longer than the operations being measured.
type podPair struct {
	clientNetns                      netns.NsHandle
	serverAddr                       *unix.SockaddrInet4
	senderFD, receiverFD, listenerFD int
}

func newPodPair(t *testing.T) *podPair {
	br := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: bridge, Flags: net.FlagUp}}
	must(t, netlink.LinkAdd(br))
	t.Cleanup(func() { _ = netlink.LinkDel(br) })
	pod := func(app int) (ns netns.NsHandle) {
		inNetns(t, netns.None(), func() (err error) { ns, err = netns.New(); return err })
		veth := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprint("pod", app), MasterIndex: br.Index, Flags: net.FlagUp}, PeerName: "eth0", PeerNamespace: netlink.NsFd(ns)}
		must(t, netlink.LinkAdd(veth))
		t.Cleanup(func() { must(t, errors.Join(netlink.LinkDel(veth), ns.Close())) })
		inNetns(t, ns, func() error {
			l, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			return errors.Join(netlink.LinkSetUp(l), netlink.AddrAdd(l, &netlink.Addr{IPNet: &net.IPNet{IP: podIP(0, app).AsSlice(), Mask: net.CIDRMask(24, 32)}}))
		})
		return ns
	}
	socket := func(ns netns.NsHandle, kind int) (fd int) {
		inNetns(t, ns, func() (err error) { fd, err = unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0); return err })
		t.Cleanup(func() { unix.Close(fd) })
		return fd
	}
	server := pod(serverApp)
	w := &podPair{clientNetns: pod(clientApp), serverAddr: &unix.SockaddrInet4{Addr: podIP(0, serverApp).As4(), Port: port}}
	w.senderFD, w.receiverFD, w.listenerFD = socket(w.clientNetns, unix.SOCK_DGRAM), socket(server, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK), socket(server, unix.SOCK_STREAM)
	must(t, errors.Join(unix.Bind(w.receiverFD, w.serverAddr), unix.Bind(w.listenerFD, w.serverAddr), unix.Listen(w.listenerFD, 16)))
	return w
}

// inNetns calls f in a network namespace. It restores and keeps the thread, because child processes started by that
// thread would be killed if it exited.
func inNetns(t *testing.T, ns netns.NsHandle, f func() error) {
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

// awaitPassOrDrop waits until 20 consecutive datagrams all pass, or are all dropped, and returns when the first was sent. No
// datagram gets a reply, so rules for established connections never match.
func (w *podPair) awaitPassOrDrop(t *testing.T, pass bool) (since time.Time) {
	t.Helper()
	b := []byte{0}
	for streak, deadline := 0, time.Now().Add(stepTimeout); streak < 20; streak++ {
		if streak == 0 {
			if since = time.Now(); since.After(deadline) {
				t.Fatalf("timed out waiting for datagrams with pass=%v", pass)
			}
		}
		must(t, unix.Sendto(w.senderFD, b, 0, w.serverAddr))
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 500_000}, nil) // Go's timers are not that fine
		arrived := false
		for n, _ := unix.Read(w.receiverFD, b); n > 0; n, _ = unix.Read(w.receiverFD, b) {
			arrived = true
		}
		if arrived != pass {
			streak = -1
		}
	}
	return since
}

// medianConnectMicros is the median time of n connections, in µs.
func (w *podPair) medianConnectMicros(t *testing.T, n int) float64 {
	var took []time.Duration
	one := func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		began := time.Now()
		if err := unix.Connect(fd, w.serverAddr); err != nil {
			return err
		}
		took = append(took, time.Since(began))
		other, _, err := unix.Accept4(w.listenerFD, unix.SOCK_CLOEXEC)
		if err != nil {
			return err
		}
		return unix.Close(other)
	}
	inNetns(t, w.clientNetns, func() (err error) {
		for err == nil && len(took) < n {
			err = one()
		}
		return err
	})
	return 1000 * figure.Milliseconds(figure.Quantile(took, 0.5))
}

// flushRules removes what an engine left in the test's namespace.
func (w *podPair) flushRules(t *testing.T) {
	c := &nftables.Conn{}
	c.FlushRuleset()
	must(t, c.Flush())
	w.awaitPassOrDrop(t, true)
}
