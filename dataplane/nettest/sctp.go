package nettest

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// HasSCTP reports whether the kernel supports SCTP sockets. If so, tests can pass "sctp" wherever they pass "tcp".
func HasSCTP() bool {
	f, _, err := sctpSocket(netip.MustParseAddrPort("127.0.0.1:0"))
	return err == nil && f.Close() == nil
}

func sockaddr(a netip.AddrPort) (family int, _ unix.Sockaddr) {
	if ip := a.Addr().Unmap(); ip.Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: ip.As4(), Port: int(a.Port())}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

// sctpSocket opens an SCTP stream socket, which package net treats as TCP. It binds a single address, because SCTP
// would advertise additional addresses to the remote end without NAT.
func sctpSocket(at netip.AddrPort) (*os.File, int, error) {
	family, addr := sockaddr(at)
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_SCTP)
	if err != nil {
		return nil, 0, err
	}
	if err := unix.Bind(fd, addr); err != nil {
		return nil, 0, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "sctp"), fd, nil
}

func listen(proto, at string) (net.Listener, error) {
	if proto != "sctp" {
		return net.Listen(proto, at)
	}
	f, fd, err := sctpSocket(netip.MustParseAddrPort(at))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if err := unix.Listen(fd, 16); err != nil {
		return nil, err
	}
	return net.FileListener(f)
}

func dial(proto, to string, wait time.Duration) (net.Conn, error) {
	if proto != "sctp" {
		return net.DialTimeout(proto, to, wait)
	}
	route, err := net.Dial("udp", to) // finds the source address without sending a packet
	if err != nil {
		return nil, err
	}
	defer route.Close()
	f, fd, err := sctpSocket(netip.AddrPortFrom(route.LocalAddr().(*net.UDPAddr).AddrPort().Addr(), 0))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	_, addr := sockaddr(netip.MustParseAddrPort(to))
	if err := unix.Connect(fd, addr); err != nil && !errors.Is(err, unix.EINPROGRESS) {
		return nil, err
	}
	for end := time.Now().Add(wait); time.Now().Before(end); <-time.After(time.Millisecond) {
		if errno, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR); errno != 0 {
			return nil, unix.Errno(errno)
		}
		if _, err := unix.Getpeername(fd); err == nil {
			return net.FileConn(f)
		}
	}
	return nil, os.ErrDeadlineExceeded
}
