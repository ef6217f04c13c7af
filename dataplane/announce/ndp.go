package announce

import (
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

const (
	ipv6HeaderLen               = 40
	solicitation, advertisement = 135, 136
	// ndpHopLimit is the hop limit of all NDP packets. It proves that no router forwarded the packet.
	ndpHopLimit = 255
)

// ndp announces and probes IPv6 addresses (RFC 4861, RFC 4862). The packets are built here, IP header included: the
// kernel would not send one without a source address, nor any during duplicate address detection on an interface that
// just came up.
var ndp = protocol{name: "neighbour discovery", etherType: unix.ETH_P_IPV6, buildAnnouncement: ndpAdvertisement, buildProbe: ndpProbe, parse: readNDP,
	filter: []unix.SockFilter{ // Accept only neighbour solicitations and advertisements.
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: 6},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.IPPROTO_ICMPV6, Jf: 4},
		{Code: unix.BPF_LD | unix.BPF_B | unix.BPF_ABS, K: ipv6HeaderLen},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: solicitation, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: advertisement, Jf: 1},
		{Code: unix.BPF_RET, K: snapLen},
		{Code: unix.BPF_RET},
	}}

// ndpAdvertisement is an unsolicited neighbour advertisement (RFC 4861 sections 4.4 and 7.2.6).
func ndpAdvertisement(a netip.Addr, mac net.HardwareAddr) frame {
	m := make([]byte, 32)
	m[0], m[4] = advertisement, 0x20 // override
	copy(m[8:], a.AsSlice())
	m[24], m[25] = 2, 1 // target link-layer address, in units of 8 bytes
	copy(m[26:], mac)
	return multicastFrame(a, netip.IPv6LinkLocalAllNodes().As16(), m)
}

// ndpProbe is the solicitation of duplicate address detection (RFC 4862 section 5.4.2).
func ndpProbe(a netip.Addr, _ net.HardwareAddr) frame {
	m, b := make([]byte, 24), a.As16()
	m[0] = solicitation
	copy(m[8:], b[:])
	return multicastFrame(netip.IPv6Unspecified(), [16]byte{0xff, 2, 11: 1, 0xff, b[13], b[14], b[15]}, m)
}

// multicastFrame wraps an ICMPv6 message of even length for a group (RFC 8200 section 8.1, RFC 2464 section 7).
func multicastFrame(from netip.Addr, group [16]byte, message []byte) frame {
	p := append([]byte{6 << 4, 5: byte(len(message)), unix.IPPROTO_ICMPV6, ndpHopLimit}, from.AsSlice()...)
	p = append(append(p, group[:]...), message...)
	sum := uint32(len(message) + unix.IPPROTO_ICMPV6)
	for i := 8; i < len(p); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(p[i:]))
	}
	for sum > 0xffff {
		sum = sum&0xffff + sum>>16
	}
	binary.BigEndian.PutUint16(p[ipv6HeaderLen+2:], ^uint16(sum))
	return frame{destMAC: [8]byte{0x33, 0x33, group[12], group[13], group[14], group[15]}, packet: p}
}

func readNDP(p []byte) Advertisement {
	if len(p) < ipv6HeaderLen+24 || p[0]>>4 != 6 || p[6] != unix.IPPROTO_ICMPV6 || p[7] != ndpHopLimit {
		return Advertisement{}
	}
	source, target := netip.AddrFrom16([16]byte(p[8:])), netip.AddrFrom16([16]byte(p[ipv6HeaderLen+8:]))
	switch {
	case p[ipv6HeaderLen] == advertisement:
		return Advertisement{Addr: target}
	case p[ipv6HeaderLen] != solicitation:
		return Advertisement{}
	case source.IsUnspecified():
		return Advertisement{Addr: target, Asks: true}
	}
	return Advertisement{Addr: source}
}
