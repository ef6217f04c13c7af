package announce

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// longest is how much of a packet is read.
const longest = 128

// Word is what another machine of the segment said of an address.
type Word struct {
	Addr netip.Addr
	From net.HardwareAddr
	// Asks: it looks whether anybody has the address, as before taking it. Otherwise it says to have it.
	Asks bool
}

// dialect is a family's packets about addresses.
type dialect struct {
	name      string
	etherType uint16
	filter    []unix.SockFilter // nil: all packets of the type are read
	tell, ask func(netip.Addr, net.HardwareAddr) frame
	read      func([]byte) Word // without an address: the packet says nothing
}

type frame struct {
	to     [8]byte // an Ethernet address, as packet(7) has it
	packet []byte
}

// Wire speaks and listens on an interface's segment, about addresses of one family. Keep it for many words: the kernel
// takes milliseconds to close one.
type Wire struct {
	dialect
	link   *netlink.LinkAttrs
	at     unix.SockaddrLinklayer
	socket *os.File
	raw    syscall.RawConn
}

// Open opens a Wire for the family of an address. Until it is closed, one goroutine calls hear with what others say;
// hear must be quick.
func Open(link netlink.Link, like netip.Addr, hear func(Word)) (*Wire, error) {
	w := &Wire{dialect: ndp, link: link.Attrs()}
	if like.Unmap().Is4() {
		w.dialect = arp
	}
	if len(w.link.HardwareAddr) != 6 {
		return nil, fmt.Errorf("interface %s has no Ethernet address", w.link.Name)
	}
	w.at = unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, w.etherType)), Ifindex: w.link.Index, Halen: 6}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0) // deaf until it is bound
	if err != nil {
		return nil, fmt.Errorf("open packet socket: %w", err)
	}
	w.socket = os.NewFile(uintptr(fd), w.name)
	w.raw, err = w.socket.SyscallConn()
	if err == nil && w.filter != nil {
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(w.filter)), Filter: &w.filter[0]})
	}
	if err == nil {
		err = unix.Bind(fd, &w.at)
	}
	if err != nil {
		w.socket.Close()
		return nil, fmt.Errorf("listen for %s on %s: %w", w.name, w.link.Name, err)
	}
	go w.listen(hear)
	return w, nil
}

// Close ends the Wire.
func (w *Wire) Close() error { return w.socket.Close() }

// Tell says to every machine of the segment that addr is here.
func (w *Wire) Tell(addr netip.Addr) error { return w.send(w.tell, addr) }

// Ask has every other machine that has addr say so. Nobody takes this host for its owner by that.
func (w *Wire) Ask(addr netip.Addr) error { return w.send(w.ask, addr) }

// ethernet is the interface's address by now: that of a bridge or a bond may change with its ports.
func (w *Wire) ethernet(fd uintptr) net.HardwareAddr {
	name, err := unix.Getsockname(int(fd))
	if own, ok := name.(*unix.SockaddrLinklayer); err == nil && ok && own.Halen == 6 {
		return own.Addr[:6]
	}
	return w.link.HardwareAddr // it is gone, which sending tells
}

func (w *Wire) send(say func(netip.Addr, net.HardwareAddr) frame, addr netip.Addr) (err error) {
	closed := w.raw.Control(func(fd uintptr) {
		f, to := say(addr.Unmap(), w.ethernet(fd)), w.at
		to.Addr = f.to
		err = unix.Sendto(int(fd), f.packet, 0, &to)
	})
	if err = cmp.Or(closed, err); err != nil {
		return fmt.Errorf("send %s on %s: %w", w.name, w.link.Name, err)
	}
	return nil
}

func (w *Wire) listen(hear func(Word)) {
	b := make([]byte, longest)
	one := func(fd uintptr) bool {
		n, from, err := unix.Recvfrom(int(fd), b, 0)
		sender, ok := from.(*unix.SockaddrLinklayer)
		if err != nil || !ok { // an interface that goes down is one error; it is heard again when it is up
			return err != unix.EAGAIN
		}
		word := w.read(b[:n])
		if word.From = sender.Addr[:6]; word.Addr.IsValid() && !bytes.Equal(word.From, w.ethernet(fd)) {
			hear(word)
		}
		return true
	}
	for {
		if w.raw.Read(one) != nil {
			return
		}
	}
}
