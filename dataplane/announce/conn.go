package announce

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// snapLen is the number of bytes read from each packet.
const snapLen = 128

// Advertisement is an ARP or NDP packet in which another machine claims or probes an address.
type Advertisement struct {
	Addr netip.Addr
	From net.HardwareAddr
	// Asks is true for a probe, which checks whether the address is in use. Otherwise the sender claims the address.
	Asks bool
}

// FromThisHost reports whether another interface of this host sent the packet. Linux answers ARP for every local address
// on every interface, so a second NIC on the segment replies to the host's own probes. It lists the interfaces of the
// calling thread's network namespace, so call it only for addresses of interest.
func (a Advertisement) FromThisHost() bool {
	links, _ := net.Interfaces() // After an error, the sender counts as another machine.
	return len(a.From) > 0 && slices.ContainsFunc(links, func(l net.Interface) bool { return bytes.Equal(l.HardwareAddr, a.From) })
}

// protocol holds the packet formats of ARP or NDP.
type protocol struct {
	name                          string
	etherType                     uint16
	filter                        []unix.SockFilter // if nil, all packets of the EtherType are read
	buildAnnouncement, buildProbe func(netip.Addr, net.HardwareAddr) frame
	parse                         func([]byte) Advertisement // returns no address for an irrelevant packet
}

type frame struct {
	destMAC [8]byte // destination MAC address, padded as in packet(7)
	packet  []byte
}

// Conn is a packet socket that sends and receives ARP or NDP on one interface. Reuse it, because the kernel takes
// milliseconds to close one.
type Conn struct {
	protocol
	link     *netlink.LinkAttrs
	sockaddr unix.SockaddrLinklayer
	socket   *os.File
	raw      syscall.RawConn
}

// Open opens a Conn for the IP family of the address like. Until the Conn is closed, one goroutine calls receive for
// each packet from another interface; see Advertisement.FromThisHost. receive must not block.
func Open(link netlink.Link, like netip.Addr, receive func(Advertisement)) (*Conn, error) {
	w := &Conn{protocol: ndp, link: link.Attrs()}
	if like.Unmap().Is4() {
		w.protocol = arp
	}
	if len(w.link.HardwareAddr) != 6 {
		return nil, fmt.Errorf("interface %s has no Ethernet address", w.link.Name)
	}
	w.sockaddr = unix.SockaddrLinklayer{Protocol: binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, w.etherType)), Ifindex: w.link.Index, Halen: 6}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0) // Protocol 0 receives nothing until Bind.
	if err != nil {
		return nil, fmt.Errorf("open packet socket: %w", err)
	}
	w.socket = os.NewFile(uintptr(fd), w.name)
	w.raw, err = w.socket.SyscallConn()
	if err == nil && w.filter != nil {
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(w.filter)), Filter: &w.filter[0]})
	}
	if err == nil {
		err = unix.Bind(fd, &w.sockaddr)
	}
	if err != nil {
		w.socket.Close()
		return nil, fmt.Errorf("listen for %s on %s: %w", w.name, w.link.Name, err)
	}
	go w.readLoop(receive)
	return w, nil
}

// Close closes the socket.
func (w *Conn) Close() error { return w.socket.Close() }

// Announce broadcasts that this host has addr, by gratuitous ARP or an unsolicited neighbour advertisement.
func (w *Conn) Announce(addr netip.Addr) error { return w.send(w.buildAnnouncement, addr) }

// Probe asks any other machine that has addr to reply. It does not change the neighbours' caches.
func (w *Conn) Probe(addr netip.Addr) error { return w.send(w.buildProbe, addr) }

// currentMAC returns the interface's MAC address, which for a bridge or bond may change with its ports.
func (w *Conn) currentMAC(fd uintptr) net.HardwareAddr {
	name, err := unix.Getsockname(int(fd))
	if own, ok := name.(*unix.SockaddrLinklayer); err == nil && ok && own.Halen == 6 {
		return own.Addr[:6]
	}
	return w.link.HardwareAddr // The interface is gone, which the next send reports.
}

func (w *Conn) send(build func(netip.Addr, net.HardwareAddr) frame, addr netip.Addr) (err error) {
	closed := w.raw.Control(func(fd uintptr) {
		f, to := build(addr.Unmap(), w.currentMAC(fd)), w.sockaddr
		to.Addr = f.destMAC
		err = unix.Sendto(int(fd), f.packet, 0, &to)
	})
	if err = cmp.Or(closed, err); err != nil {
		return fmt.Errorf("send %s on %s: %w", w.name, w.link.Name, err)
	}
	return nil
}

func (w *Conn) readLoop(receive func(Advertisement)) {
	b := make([]byte, snapLen)
	readOne := func(fd uintptr) bool {
		n, from, err := unix.Recvfrom(int(fd), b, 0)
		sender, ok := from.(*unix.SockaddrLinklayer)
		if err != nil || !ok { // An interface going down causes one error. Reading resumes when it is up again.
			return err != unix.EAGAIN
		}
		adv := w.parse(b[:n])
		if adv.From = sender.Addr[:6]; adv.Addr.IsValid() && !bytes.Equal(adv.From, w.currentMAC(fd)) {
			receive(adv)
		}
		return true
	}
	for {
		if w.raw.Read(readOne) != nil {
			return
		}
	}
}
