package discard

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// stallTime is how long a connection must go without an acknowledgement to count as blocked by the packet filter.
const stallTime = time.Second

// connection is a TCP socket of this network namespace. It may belong to the kernel, or to a process that has exited.
type connection struct {
	*netlink.Socket
	remote       netip.AddrPort
	acknowledged uint64
}

func matches(servers []netip.AddrPort, to netip.AddrPort) bool {
	return slices.Contains(servers, to) || slices.Contains(servers, netip.AddrPortFrom(to.Addr(), 0))
}

// listConnections returns the connections that can still send data to a selected destination.
func listConnections(selected func(netip.AddrPort) bool) ([]connection, error) {
	var connections []connection
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		sockets, err := netlink.SocketDiagTCPInfo(family)
		if err != nil {
			return nil, fmt.Errorf("list the TCP connections: %w", err)
		}
		for _, s := range sockets {
			address, _ := netip.AddrFromSlice(s.InetDiagMsg.ID.Destination)
			c := connection{Socket: s.InetDiagMsg, remote: netip.AddrPortFrom(address.Unmap(), s.InetDiagMsg.ID.DestinationPort)}
			if s.TCPInfo != nil {
				c.acknowledged = s.TCPInfo.Bytes_acked
			}
			switch c.State {
			case netlink.TCP_ESTABLISHED, netlink.TCP_FIN_WAIT1, netlink.TCP_CLOSE_WAIT, netlink.TCP_LAST_ACK, netlink.TCP_CLOSING:
				if selected(c.remote) {
					connections = append(connections, c)
				}
			}
		}
	}
	return connections, nil
}

func resetConnections(selected func(netip.AddrPort) bool) error {
	connections, err := listConnections(selected)
	for _, c := range connections {
		err = errors.Join(err, c.reset())
	}
	return err
}

// resetStalledConnections drops the send queues that the kernel would retransmit when the packet filter opens. It spares
// the connections that make progress, such as those to the control plane.
func resetStalledConnections(ctx context.Context, selected func(netip.AddrPort) bool) error {
	before, err := listConnections(selected)
	queued := map[[2]uint32]uint64{}
	for _, c := range before {
		if c.WQueue > 0 {
			queued[c.ID.Cookie] = c.acknowledged
		}
	}
	if err != nil || len(queued) == 0 {
		return err
	}
	if !delay.Sleep(ctx, stallTime) {
		return ctx.Err()
	}
	after, err := listConnections(selected)
	for _, c := range after {
		if acknowledged, ok := queued[c.ID.Cookie]; ok && c.acknowledged == acknowledged {
			err = errors.Join(err, c.reset())
		}
	}
	return err
}

// reset destroys the socket. The request is a struct inet_diag_req_v2, because netlink.SocketDestroy supports only IPv4.
func (c connection) reset() error {
	source, destination := c.ID.Source.To16(), c.ID.Destination.To16()
	if c.Family == unix.AF_INET {
		source, destination = source.To4(), destination.To4()
	}
	body := make([]byte, 56)
	body[0], body[1] = c.Family, unix.IPPROTO_TCP
	binary.BigEndian.PutUint16(body[8:], c.ID.SourcePort)
	binary.BigEndian.PutUint16(body[10:], c.ID.DestinationPort)
	copy(body[12:], source)
	copy(body[28:], destination)
	binary.NativeEndian.PutUint32(body[44:], c.ID.Interface)
	binary.NativeEndian.PutUint32(body[48:], c.ID.Cookie[0])
	binary.NativeEndian.PutUint32(body[52:], c.ID.Cookie[1])
	request := nl.NewNetlinkRequest(nl.SOCK_DESTROY, unix.NLM_F_ACK)
	request.AddRawData(body)
	if _, err := request.Execute(unix.NETLINK_INET_DIAG, 0); err != nil { // If the socket has just closed, the caller's retry succeeds.
		return fmt.Errorf("reset the connection to %s: %w", c.remote, err)
	}
	return nil
}
