// Package vip opens the API's port on the virtual address, on the peers that have the address and on those that may get
// it. Who has it is package announce's matter.
package vip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Listen opens a port on addr alone, whether this host holds the address now or
// not. inherited is the socket of an earlier run, or nil; it is taken over if it is
// of this address and port, and closed if not. Another socket of the same user may
// listen on the port of all addresses, if it has SO_REUSEPORT too; the kernel
// prefers this one for its address.
//
// Its connections can be reset when the address has gone, if this process may hold one at all.
func Listen(addr netip.AddrPort, inherited *os.File) (net.Listener, error) {
	l, err := open(addr, inherited)
	if s, ok := l.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			// One flag for both families. It is refused without CAP_NET_ADMIN, of which the holder tells.
			_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_TRANSPARENT, 1) })
		}
	}
	return l, err
}

func open(addr netip.AddrPort, inherited *os.File) (net.Listener, error) {
	if inherited != nil {
		l, err := net.FileListener(inherited)
		inherited.Close()
		if err == nil && l.Addr().String() == addr.String() {
			return l, nil
		}
		if err == nil {
			l.Close()
		}
	}
	c := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		cerr := raw.Control(func(fd uintptr) {
			if addr.Addr().Is6() {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IPV6, unix.IPV6_FREEBIND, 1)
			} else {
				err = unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_FREEBIND, 1)
			}
			err = errors.Join(err, unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1))
		})
		return errors.Join(err, cerr)
	}}
	l, err := c.Listen(context.Background(), "tcp", addr.String())
	if err != nil {
		return nil, fmt.Errorf("open port %d of the virtual IP: %w", addr.Port(), err)
	}
	return l, nil
}
