package ipvs

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"syscall"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// The messages are defined in linux/netfilter/ipset/ip_set.h. Protocol version 7 needs Linux 4.20.
const ipsetSubsystem, ipsetProtocol = unix.NFNL_SUBSYS_IPSET << 8, 7

// encodeSetName starts a request about an IP set.
func encodeSetName(m *message, name string) {
	m.b = append(m.b, unix.AF_UNSPEC, nl.NFNETLINK_V0, 0, 0)
	m.attr(nl.IPSET_ATTR_PROTOCOL, ipsetProtocol)
	m.string(nl.IPSET_ATTR_SETNAME, name)
}

func encodeEntry(m *message, e entry) {
	addressType := uint16(nl.IPSET_ATTR_IPADDR_IPV4)
	if e.addr.Is6() {
		addressType = nl.IPSET_ATTR_IPADDR_IPV6
	}
	address := func(typ uint16, a netip.Addr) {
		m.nested(typ, func() { m.attr(addressType|unix.NLA_F_NET_BYTEORDER, a.AsSlice()...) })
	}
	encodeSetName(m, e.set.of(dataplane.FamilyOf(e.addr)))
	m.nested(nl.IPSET_ATTR_DATA, func() {
		address(nl.IPSET_ATTR_IP, e.addr)
		if e.proto != 0 {
			m.attr(nl.IPSET_ATTR_PROTO, byte(e.proto))
			m.port(nl.IPSET_ATTR_PORT|unix.NLA_F_NET_BYTEORDER, e.port)
		}
		if e.other.IsValid() {
			address(nl.IPSET_ATTR_IP2, e.other.Addr())
			if setTypes[e.set] == "hash:ip,port,net" {
				m.attr(nl.IPSET_ATTR_CIDR2, byte(e.other.Bits()))
			}
		}
	})
}

func decodeEntry(set setName, data []byte) entry {
	e := entry{set: set}
	for typ, value := range attributes(data) {
		switch typ {
		case nl.IPSET_ATTR_IP:
			e.addr, _ = netip.AddrFromSlice(value[unix.NLA_HDRLEN:])
		case nl.IPSET_ATTR_PORT:
			e.port = binary.BigEndian.Uint16(value)
		case nl.IPSET_ATTR_PROTO:
			e.proto = dataplane.Protocol(value[0])
		case nl.IPSET_ATTR_IP2:
			other, _ := netip.AddrFromSlice(value[unix.NLA_HDRLEN:])
			bits := other.BitLen()
			if cidr := attribute(data, nl.IPSET_ATTR_CIDR2); len(cidr) > 0 {
				bits = int(cidr[0])
			}
			e.other = netip.PrefixFrom(other, bits)
		}
	}
	return e
}

// setError gives the error numbers that are specific to IP sets their text.
func setError(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) && errno >= nl.IPSET_ERR_PRIVATE {
		return nl.IPSetError(errno)
	}
	return err
}
