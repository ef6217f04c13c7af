package evidence

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"syscall"
)

// Listeners asks the kernel for the addresses of this process's listening TCP sockets, and returns them sorted.
func Listeners() ([]netip.AddrPort, error) {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return nil, fmt.Errorf("list the open sockets: %w", err)
	}
	var addresses []netip.AddrPort
	for _, entry := range entries {
		fd, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		// The calls below fail if the descriptor is not a socket or has been closed in the meantime.
		if listening, err := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN); err != nil || listening == 0 {
			continue
		}
		name, _ := syscall.Getsockname(fd)
		switch a := name.(type) {
		case *syscall.SockaddrInet4:
			addresses = append(addresses, netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port)))
		case *syscall.SockaddrInet6:
			addresses = append(addresses, netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port)))
		}
	}
	slices.SortFunc(addresses, netip.AddrPort.Compare)
	return slices.Compact(addresses), nil
}
