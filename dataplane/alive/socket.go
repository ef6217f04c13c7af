package alive

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"

	"golang.org/x/net/bpf"
	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"
)

// hintPayloadPrefix starts the payload of a ping that asks the receiver to check a host, whose 16-byte address follows. Other
// programs' pings do not start with it by chance.
var hintPayloadPrefix = []byte("tripod: look at ")

const (
	echoHeaderLen = 8 // length of an ICMP echo header
	// socketBufferSize has room for the replies that arrive while this process gets no CPU, and for the pings that the
	// kernel queues for 3 s while it resolves a dead host's MAC address.
	socketBufferSize = 4 << 20
	// maxPacketsPerRound keeps a flood from delaying a round indefinitely. The socket's buffer holds fewer packets, so a
	// round still reads every reply that arrived before it started.
	maxPacketsPerRound = 1 << 16
)

// socket sends and receives pings of one family. It never blocks, and is not safe for concurrent use.
type socket struct {
	// fd is not a net.Conn, because Go's poller would wake the process for each reply, which only the next round reads.
	fd                             int
	v6                             bool
	echoRequestType, echoReplyType byte // ICMP message types
	id                             uint16
	seq                            uint16
	buf                            [512]byte
}

// openSocket opens a raw ICMP socket bound to this host's address.
func openSocket(self netip.Addr) (*socket, error) {
	s, family, protocol := &socket{echoRequestType: 8, echoReplyType: 0}, unix.AF_INET, unix.IPPROTO_ICMP
	if self.Is6() {
		s, family, protocol = &socket{v6: true, echoRequestType: 128, echoReplyType: 129}, unix.AF_INET6, unix.IPPROTO_ICMPV6
	}
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, protocol)
	if err != nil {
		return nil, fmt.Errorf("open a socket for pings: %w", err)
	}
	s.fd, s.id = fd, uint16(rand.Uint32())
	if err := unix.Bind(fd, sockaddr(self)); err != nil {
		s.close()
		return nil, fmt.Errorf("open a socket for pings at %s: %w", self, err)
	}
	if err := s.configure(); err != nil {
		s.close()
		return nil, fmt.Errorf("prepare the socket for pings: %w", err)
	}
	return s, nil
}

func (s *socket) configure() error {
	var skip bpf.Instruction = bpf.LoadMemShift{Off: 0} // X: the length of the IP header
	if s.v6 {
		skip = bpf.LoadConstant{Dst: bpf.RegX} // A raw IPv6 socket does not receive the IP header.
	}
	// A raw socket receives all ICMP traffic of the host. Filter it, so that a ping flood cannot crowd out the replies.
	filter, err := bpf.Assemble([]bpf.Instruction{
		skip,
		bpf.LoadIndirect{Off: 0, Size: 1},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.echoReplyType), SkipFalse: 2},
		bpf.LoadIndirect{Off: 4, Size: 2},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.id), SkipTrue: 3, SkipFalse: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(s.echoRequestType), SkipFalse: 3},
		bpf.LoadIndirect{Off: echoHeaderLen, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: binary.BigEndian.Uint32(hintPayloadPrefix), SkipFalse: 1},
		bpf.RetConstant{Val: 0xffff},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return err
	}
	program := make([]unix.SockFilter, len(filter))
	for i, instruction := range filter {
		program[i] = unix.SockFilter{Code: instruction.Op, Jt: instruction.Jt, Jf: instruction.Jf, K: instruction.K}
	}
	if err := unix.SetsockoptSockFprog(s.fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]}); err != nil {
		return err
	}
	for _, o := range []struct{ force, limited int }{{unix.SO_RCVBUFFORCE, unix.SO_RCVBUF}, {unix.SO_SNDBUFFORCE, unix.SO_SNDBUF}} {
		err := unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, o.force, socketBufferSize)
		if errors.Is(err, unix.EPERM) { // Fall back to the host's limit.
			err = unix.SetsockoptInt(s.fd, unix.SOL_SOCKET, o.limited, socketBufferSize)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *socket) close() { _ = unix.Close(s.fd) } // A datagram socket has nothing to flush.

// ping sends an echo request to each host. unsent has the kernel's error for each ping that a full buffer or the local
// firewall stopped. These must not count as missed replies. A ping that the interface drops does count, so that a host with a
// stuck link notices that it is isolated. IP_RECVERR would report those drops as ENOBUFS, and is therefore not set.
func (s *socket) ping(hosts []netip.Addr) (unsent map[netip.Addr]error, err error) {
	s.seq++
	return s.send(hosts, []byte("tripod"))
}

// sendHint asks hosts to check the host about. A hint that cannot be sent is dropped like any lost packet.
func (s *socket) sendHint(hosts []netip.Addr, about netip.Addr) error {
	a := about.As16()
	_, err := s.send(hosts, append(bytes.Clone(hintPayloadPrefix), a[:]...))
	return err
}

func (s *socket) send(hosts []netip.Addr, data []byte) (unsent map[netip.Addr]error, err error) {
	m := icmp.Message{Type: ipv4.ICMPTypeEcho, Body: &icmp.Echo{ID: int(s.id), Seq: int(s.seq), Data: data}}
	if s.v6 {
		m.Type = ipv6.ICMPTypeEchoRequest // The kernel computes the ICMPv6 checksum.
	}
	packet, err := m.Marshal(nil)
	if err != nil {
		return nil, err
	}
	unsent = map[netip.Addr]error{}
	for _, a := range hosts {
		// A blocking write would wait for address resolution of a dead neighbour.
		switch err := unix.Sendto(s.fd, packet, unix.MSG_DONTWAIT, sockaddr(a)); err {
		case unix.EAGAIN, unix.ENOBUFS, unix.ENOMEM, unix.EPERM: // EPERM comes from a firewall rule or a full conntrack table.
			unsent[a] = err
		}
	}
	return unsent, nil
}

func sockaddr(a netip.Addr) unix.Sockaddr {
	if a.Is4() {
		return &unix.SockaddrInet4{Addr: a.As4()}
	}
	return &unix.SockaddrInet6{Addr: a.As16()}
}

// receive calls the handlers for the replies and hints that arrived since the last call, up to maxPacketsPerRound.
func (s *socket) receive(onReply func(from netip.Addr), onHint func(from, at netip.Addr)) {
	for range maxPacketsPerRound {
		n, from, err := unix.Recvfrom(s.fd, s.buf[:], unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return // The socket is drained.
		}
		var a netip.Addr
		switch sender := from.(type) {
		case *unix.SockaddrInet4:
			a = netip.AddrFrom4(sender.Addr)
		case *unix.SockaddrInet6:
			a = netip.AddrFrom16(sender.Addr)
		default:
			continue
		}
		if isReply, hint := s.parsePacket(s.buf[:n]); isReply {
			onReply(a)
		} else if hint.IsValid() {
			onHint(a, hint)
		}
	}
}

// parsePacket reports whether a packet is a reply to this socket's pings, or else returns the address in a hint. It
// returns zero values for any other packet. Only an IPv4 packet starts with its IP header.
func (s *socket) parsePacket(packet []byte) (isReply bool, hint netip.Addr) {
	if !s.v6 && len(packet) > 0 {
		packet = packet[min(int(packet[0]&0xf)*4, len(packet)):]
	}
	if len(packet) < echoHeaderLen {
		return false, netip.Addr{}
	}
	if addr, ok := bytes.CutPrefix(packet[echoHeaderLen:], hintPayloadPrefix); ok && len(addr) == 16 && packet[0] == s.echoRequestType {
		return false, netip.AddrFrom16([16]byte(addr)).Unmap()
	}
	return packet[0] == s.echoReplyType && binary.BigEndian.Uint16(packet[4:]) == s.id, netip.Addr{}
}
