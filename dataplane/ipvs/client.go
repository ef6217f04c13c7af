package ipvs

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// These are the generic netlink commands and attributes of IPVS, from linux/ip_vs.h.
const (
	cmdNewServer, cmdSetServer, cmdDeleteServer, cmdGetServer = 1, 2, 3, 4
	cmdNewDest, cmdSetDest, cmdDeleteDest, cmdGetDests        = 5, 6, 7, 8

	attrServer, attrDest = 1, 2

	serverFamily, serverProtocol, serverAddress, serverPort    = 1, 2, 3, 4
	serverScheduler, serverFlags, serverTimeout, serverNetmask = 6, 7, 8, 9

	destAddress, destPort, destForwarding, destWeight                = 1, 2, 3, 4
	destUpperThreshold, destLowerThreshold, destActive, destInactive = 5, 6, 7, 8
)

// serverOptions are the settings of a virtual server.
type serverOptions struct {
	scheduler string
	flags     uint32 // only schedulerFlags
	affinity  uint32 // the persistence timeout in seconds, or 0
}

// destination is a destination of a virtual server as the kernel reports it.
type destination struct {
	addr             netip.AddrPort
	weight           uint32
	active, inactive uint32 // the numbers of established and other connections
}

// client reads and writes virtual servers. Errors that the kernel reports are of type syscall.Errno.
type client struct {
	*socket
	familyID uint16
}

func openClient() (client, error) {
	family, err := netlink.GenlFamilyGet("IPVS")
	if err != nil {
		return client{}, fmt.Errorf("look up the netlink family of IPVS: %w", err)
	}
	s, err := openSocket(unix.NETLINK_GENERIC)
	return client{s, family.ID}, err
}

// encodeCommand starts a request about a virtual server. options may be nil.
func encodeCommand(m *message, command byte, k serverKey, options *serverOptions) {
	const version = 1
	m.b = append(m.b, command, version, 0, 0)
	family, netmask := uint16(unix.AF_INET), uint32(0xffffffff)
	if k.addr.Addr().Is6() {
		family, netmask = unix.AF_INET6, 128
	}
	m.nested(attrServer, func() {
		m.uint16(serverFamily, family)
		m.uint16(serverProtocol, uint16(k.proto))
		m.attr(serverAddress, k.addr.Addr().AsSlice()...)
		m.port(serverPort, k.addr.Port())
		if options == nil {
			return
		}
		flags := options.flags
		if options.affinity > 0 {
			flags |= persistent
		}
		const allFlags = 0xffffffff
		m.string(serverScheduler, options.scheduler)
		m.attr(serverFlags, native.AppendUint32(native.AppendUint32(nil, flags), allFlags)...)
		m.uint32(serverTimeout, options.affinity)
		m.uint32(serverNetmask, netmask)
	})
}

// writeServer creates, changes or deletes a virtual server.
func (c client) writeServer(command byte, k serverKey, options *serverOptions) error {
	return sendAll(c.socket, c.familyID, 0, []serverKey{k},
		func(m *message, k serverKey) { encodeCommand(m, command, k, options) },
		func(_ serverKey, err error) error { return err })
}

// writeDests creates, changes or deletes destinations. See sendAll for failed.
func (c client) writeDests(command byte, k serverKey, dests []netip.AddrPort, weight uint32, failed func(netip.AddrPort, error) error) error {
	const masquerade = 0 // IP_VS_CONN_F_MASQ
	return sendAll(c.socket, c.familyID, 0, dests, func(m *message, a netip.AddrPort) {
		encodeCommand(m, command, k, nil)
		m.nested(attrDest, func() {
			m.attr(destAddress, a.Addr().AsSlice()...)
			m.port(destPort, a.Port())
			m.uint32(destForwarding, masquerade)
			m.uint32(destWeight, weight)
			m.uint32(destUpperThreshold, 0)
			m.uint32(destLowerThreshold, 0)
		})
	}, failed)
}

// options reads the settings of a virtual server. The error is ESRCH if it does not exist.
func (c client) options(k serverKey) (o serverOptions, err error) {
	err = c.query(c.familyID, 0, func(m *message) { encodeCommand(m, cmdGetServer, k, nil) }, func(body []byte) {
		attrs := attribute(body[unix.GENL_HDRLEN:], attrServer)
		flags := native.Uint32(attribute(attrs, serverFlags))
		o.scheduler, o.flags = unix.ByteSliceToString(attribute(attrs, serverScheduler)), flags&schedulerFlags
		if flags&persistent != 0 {
			o.affinity = native.Uint32(attribute(attrs, serverTimeout))
		}
	})
	return o, err
}

// eachDest calls visit, which must not use the client, for each destination of a virtual server.
func (c client) eachDest(k serverKey, visit func(destination)) error {
	err := c.query(c.familyID, unix.NLM_F_DUMP, func(m *message) { encodeCommand(m, cmdGetDests, k, nil) }, func(body []byte) {
		var d destination
		var addr netip.Addr
		var port uint16
		for typ, value := range attributes(attribute(body[unix.GENL_HDRLEN:], attrDest)) {
			switch typ {
			case destAddress: // It has 16 bytes in both families.
				addr, _ = netip.AddrFromSlice(value[:k.addr.Addr().BitLen()/8])
			case destPort:
				port = binary.BigEndian.Uint16(value)
			case destWeight:
				d.weight = native.Uint32(value)
			case destActive:
				d.active = native.Uint32(value)
			case destInactive:
				d.inactive = native.Uint32(value)
			}
		}
		d.addr = netip.AddrPortFrom(addr, port)
		visit(d)
	})
	if err != nil {
		return fmt.Errorf("list destinations of virtual server %s: %w", k, err)
	}
	return nil
}
