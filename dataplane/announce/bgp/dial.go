package bgp

import (
	"cmp"
	"fmt"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// dialer returns a dialer with the peering's source address and socket options.
func (p Peering) dialer() *net.Dialer {
	d := &net.Dialer{Timeout: ioTimeout, KeepAlive: -1, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		closed := raw.Control(func(fd uintptr) { err = p.setSocketOptions(int(fd)) })
		return cmp.Or(closed, err)
	}}
	if p.Source.IsValid() {
		d.LocalAddr = &net.TCPAddr{IP: p.Source.AsSlice()}
	}
	return d
}

func (p Peering) setSocketOptions(fd int) error {
	const networkControl = 0xc0 // DSCP CS6 (RFC 4594), which switches prioritize on a congested link
	hops := 1
	if p.Multihop || p.isIBGP() {
		hops = 255
	}
	key := unix.TCPMD5Sig{Addr: unix.SockaddrStorage{Family: unix.AF_INET}}
	level, limit, class, addrOffset := unix.IPPROTO_IP, unix.IP_TTL, unix.IP_TOS, 2 // The address follows the port in a sockaddr.
	if p.Router.Addr().Is6() {
		key.Addr.Family = unix.AF_INET6
		level, limit, class, addrOffset = unix.IPPROTO_IPV6, unix.IPV6_UNICAST_HOPS, unix.IPV6_TCLASS, 6 // IPv6 also has the flow label there.
	}
	if err := unix.SetsockoptInt(fd, level, limit, hops); err != nil {
		return fmt.Errorf("set hop limit and class: %w", err)
	}
	if err := unix.SetsockoptInt(fd, level, class, networkControl); err != nil {
		return fmt.Errorf("set hop limit and class: %w", err)
	}
	if p.Password == "" {
		return nil
	}
	if len(p.Password) > len(key.Key) {
		return fmt.Errorf("a TCP MD5 password has at most %d bytes: choose a shorter password", len(key.Key))
	}
	copy(key.Addr.Data[addrOffset:], p.Router.Addr().AsSlice())
	key.Keylen = uint16(copy(key.Key[:], p.Password))
	if err := unix.SetsockoptTCPMD5Sig(fd, unix.IPPROTO_TCP, unix.TCP_MD5SIG, &key); err != nil {
		return fmt.Errorf("set the password (the kernel needs CONFIG_TCP_MD5SIG): %w", err)
	}
	return nil
}
