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

	"github.com/tripod-cluster/tripod/internal/rtnetlink"
)

// reset ends this host's TCP connections on addr, also those that no process has accepted yet. Once the address is gone
// only sockets with IP_TRANSPARENT can send from it, and a client that only waits for an answer would not learn that
// none will come.
func reset(addr netip.Addr) error {
	diag, failed := nl.Subscribe(unix.NETLINK_SOCK_DIAG)
	if failed != nil {
		return fmt.Errorf("ask the kernel about connections: %w", failed)
	}
	defer diag.Close()
	through := map[int]*nl.SocketHandle{unix.NETLINK_SOCK_DIAG: {Socket: diag}}
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} { // a socket of IPv6 may have an address of IPv4
		all, err := rtnetlink.List(func() ([]*netlink.Socket, error) { return netlink.SocketDiagTCP(family) })
		if err != nil && (family == unix.AF_INET) == addr.Is4() {
			failed = fmt.Errorf("list connections: %w", err)
		}
		for _, s := range all {
			if !s.ID.Source.Equal(addr.AsSlice()) || s.State == netlink.TCP_LISTEN || s.State == netlink.TCP_TIME_WAIT {
				continue
			}
			req := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
			req.AddRawData(naming(s))
			req.Sockets = through
			switch _, err := req.Execute(unix.NETLINK_SOCK_DIAG, 0); {
			case errors.Is(err, unix.EOPNOTSUPP): // older kernels say so too of one that is nearly over
				failed = fmt.Errorf("reset a connection, which takes a kernel with CONFIG_INET_DIAG_DESTROY: %w", err)
			case err != nil && !errors.Is(err, unix.ENOENT): // or it has just ended
				failed = fmt.Errorf("reset a connection: %w", err)
			}
		}
	}
	return failed
}

// resetIfGone spares an address that somebody else has given to another interface of this host.
func resetIfGone(addr netip.Addr) error {
	if put, own, err := Has(nil, addr); put || own || err != nil {
		return err
	}
	return reset(addr)
}

// naming is the kernel's inet_diag_req_v2 for one socket. The library has it for IPv4 alone.
func naming(s *netlink.Socket) []byte {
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
