package alive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/net/bpf"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// word begins the payload of a ping that asks to look at a host; its address follows, in 16 bytes. A program that
// pings for other reasons does not begin so by chance.
var word = []byte("tripod: look at ")

const (
	header = 8 // of an ICMP echo
	// buffer holds the answers that come while this process has no processor, and the pings that wait in the kernel for a
	// dead host's Ethernet address: for 3 s.
	buffer = 4 << 20
)

// socket sends and receives pings of one family. It never blocks.
type socket struct {
	conn        *net.IPConn
	raw         syscall.RawConn
	v6          bool
	echo, reply byte // types of ICMP
	id          uint16
	seq         uint16
	buf         [512]byte
}

// open makes the socket at this host's address.
func open(self netip.Addr) (*socket, error) {
	s, network := &socket{echo: 8, reply: 0}, "ip4:icmp"
	if self.Is6() {
		s, network = &socket{v6: true, echo: 128, reply: 129}, "ip6:ipv6-icmp"
	}
	c, err := net.ListenIP(network, &net.IPAddr{IP: self.AsSlice()})
	if err != nil {
		return nil, fmt.Errorf("open a socket for pings at %s: %w", self, err)
	}
	s.conn, s.id = c, uint16(rand.Uint32())
	if err := s.prepare(); err != nil {
		c.Close()
		return nil, fmt.Errorf("prepare the socket for pings: %w", err)
	}
	return s, nil
}

func (s *socket) prepare() error {
	raw, err := s.conn.SyscallConn()
	if err != nil {
		return err
	}
	s.raw = raw
	var skip bpf.Instruction = bpf.LoadMemShift{Off: 0} // X: the length of the IP header
	if s.v6 {
		skip = bpf.LoadConstant{Dst: bpf.RegX} // which such a socket does not see
	}
	// The kernel gives every such socket all ICMP of the host: a flood of others' pings must not push out the answers.
	filter, err := bpf.Assemble([]bpf.Instruction{
		skip,
		bpf.LoadIndirect{Off: 0, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.reply), SkipFalse: 2},
		bpf.LoadIndirect{Off: 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.id), SkipTrue: 3, SkipFalse: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.echo), SkipFalse: 3},
		bpf.LoadIndirect{Off: header, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(word), SkipFalse: 1},
		bpf.RetConstant{Val: 0xffff},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return err
	}
	if err := ipv4.NewPacketConn(s.conn).SetBPF(filter); err != nil { // an option of any socket
		return err
	}
	for _, o := range []struct{ force, ask int }{{unix.SO_RCVBUFFORCE, unix.SO_RCVBUF}, {unix.SO_SNDBUFFORCE, unix.SO_SNDBUF}} {
		var set error
		err := raw.Control(func(fd uintptr) {
			if set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, o.force, buffer); errors.Is(set, unix.EPERM) { // what the host allows, then
				set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, o.ask, buffer)
			}
		})
		if err := errors.Join(err, set); err != nil {
			return err
		}
	}
	return nil
}

func (s *socket) close() { s.conn.Close() }

// ping asks each of the hosts whether it lives. unasked are those for whom this host itself had no room or no leave to
// send, with the kernel's error: their silence means nothing.
func (s *socket) ping(hosts []netip.Addr) (unasked map[netip.Addr]error, err error) {
	s.seq++
	return s.send(hosts, []byte("tripod"))
}

// tell asks all the hosts to look at one. What cannot be sent is lost, as a packet on its way may be.
func (s *socket) tell(hosts []netip.Addr, about netip.Addr) error {
	a := about.As16()
	_, err := s.send(hosts, append(bytes.Clone(word), a[:]...))
	return err
}

func (s *socket) send(hosts []netip.Addr, data []byte) (unsent map[netip.Addr]error, err error) {
	m := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: int(s.id), Seq: int(s.seq), Data: data}}
	if s.v6 {
		m.Type = ipv6.ICMPTypeEchoRequest // its checksum is the kernel's to make
	}
	packet, err := m.Marshal(nil)
	if err != nil {
		return nil, err
	}
	unsent = map[netip.Addr]error{}
	err = s.raw.Control(func(fd uintptr) {
		for _, a := range hosts {
			// A blocking write would wait for the neighbour that is dead.
			switch err := unix.Sendto(int(fd), packet, unix.MSG_DONTWAIT, sockaddr(a)); err {
			case unix.EAGAIN, unix.ENOBUFS, unix.ENOMEM, unix.EPERM: // no room; a firewall, or no room in its table
				unsent[a] = err
			}
		}
	})
	return unsent, err
}

func sockaddr(a netip.Addr) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4()}
	}
	return &unix.SockaddrInet6{Addr: a.As16()}
}

// receive hands over all that has come since the last call.
func (s *socket) receive(answered func(from netip.Addr), look func(from, at netip.Addr)) error {
	return s.raw.Control(func(fd uintptr) {
		for {
			n, from, err := unix.Recvfrom(int(fd), s.buf[:], unix.MSG_DONTWAIT)
			if errors.Is(err, unix.EINTR) {
				continue
			}
			if err != nil {
				return // nothing more
			}
			var a netip.Addr
			ihl := 0
			switch sender := from.(type) {
			case *unix.SockaddrInet4:
				a, ihl = netip.AddrFrom4(sender.Addr), int(s.buf[0]&0xf)*4
			case *unix.SockaddrInet6:
				a = netip.AddrFrom16(sender.Addr)
			}
			if !a.IsValid() || n < ihl+header {
				continue
			}
			if data := s.buf[ihl+header : n]; s.buf[ihl] == s.reply {
				answered(a)
			} else if rest, ok := bytes.CutPrefix(data, word); ok && len(rest) == 16 {
				look(a, netip.AddrFrom16([16]byte(rest)).Unmap())
			}
		}
	})
}
