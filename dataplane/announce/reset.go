package announce

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/rtnetlink"
)

// resetConnections resets this host's TCP connections on addr, including those not yet accepted. Once the address is
// removed, only IP_TRANSPARENT sockets can send from it, so a client that is waiting for a response would hang.
func resetConnections(addr netip.Addr) error {
	diag, lastErr := nl.Subscribe(unix.NETLINK_SOCK_DIAG)
	if lastErr != nil {
		return fmt.Errorf("open a sock_diag socket: %w", lastErr)
	}
	defer diag.Close()
	sockets := map[int]*nl.SocketHandle{unix.NETLINK_SOCK_DIAG: {Socket: diag}}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // An IPv6 socket may have an IPv4-mapped address.
		all, err := rtnetlink.List(func() ([]*netlink.Socket, error) { return netlink.SocketDiagTCP(family) })
		if err != nil && (family == unix.AF_INET) == addr.Is4() {
			lastErr = fmt.Errorf("list connections: %w", err)
		}
		for _, s := range all {
			if !s.ID.Source.Equal(addr.AsSlice()) || s.State == netlink.TCP_LISTEN || s.State == netlink.TCP_TIME_WAIT {
				continue
			}
			req := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
			req.AddRawData(inetDiagRequest(s))
			req.Sockets = sockets
			switch _, err := req.Execute(unix.NETLINK_SOCK_DIAG, 0); {
			case errors.Is(err, unix.EOPNOTSUPP): // Older kernels also return this for a connection that is closing.
				lastErr = fmt.Errorf("reset a connection (the kernel needs CONFIG_INET_DIAG_DESTROY): %w", err)
			case err != nil && !errors.Is(err, unix.ENOENT): // ENOENT means that the connection just closed.
				lastErr = fmt.Errorf("reset a connection: %w", err)
			}
		}
	}
	return lastErr
}

// resetConnectionsIfAddrRemoved resets the connections on addr, unless another interface of this host still has the address.
func resetConnectionsIfAddrRemoved(addr netip.Addr) error {
	if put, own, err := Has(nil, addr); put || own || err != nil {
		return err
	}
	return resetConnections(addr)
}

// inetDiagRequest encodes the kernel's inet_diag_req_v2 for one socket. The netlink library does so only for IPv4.
func inetDiagRequest(s *netlink.Socket) []byte {
	b := binary.NativeEndian.AppendUint32([]byte{s.Family, unix.IPPROTO_TCP, 0, 0}, 1<<s.State)
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(b, s.ID.SourcePort), s.ID.DestinationPort)
	for _, ip := range []net.IP{s.ID.Source, s.ID.Destination} {
		var field [net.IPv6len]byte
		if s.Family == unix.AF_INET {
			ip = ip.To4()
		}
		copy(field[:], ip)
		b = append(b, field[:]...)
	}
	for _, word := range []uint32{s.ID.Interface, s.ID.Cookie[0], s.ID.Cookie[1]} {
		b = binary.NativeEndian.AppendUint32(b, word)
	}
	return b
}
