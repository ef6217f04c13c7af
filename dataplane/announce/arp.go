package announce

import (
	"encoding/binary"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"
)

// arp announces and probes IPv4 addresses (RFC 826, RFC 5227).
var arp = protocol{name: "ARP", etherType: unix.ETH_P_ARP, buildAnnouncement: arpAnnouncement, buildProbe: arpProbe, parse: readARP}

// arpAnnouncement builds a gratuitous ARP request, whose sender and target are both a (RFC 5227 section 3).
func arpAnnouncement(a netip.Addr, mac net.HardwareAddr) frame {
	f := arpProbe(a, mac)
	copy(f.packet[14:], a.AsSlice())
	return f
}

// arpProbe is a request for a whose sender has no address yet (RFC 5227 section 2.1.1).
func arpProbe(a netip.Addr, mac net.HardwareAddr) frame {
	p := make([]byte, 28)
	binary.BigEndian.PutUint16(p[0:], 1) // Ethernet
	binary.BigEndian.PutUint16(p[2:], unix.ETH_P_IP)
	p[4], p[5] = 6, 4
	binary.BigEndian.PutUint16(p[6:], 1) // request
	copy(p[8:], mac)
	copy(p[24:], a.AsSlice())
	return frame{destMAC: [8]byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, packet: p}
}

func readARP(p []byte) Advertisement {
	if len(p) < 28 || binary.BigEndian.Uint16(p) != 1 || binary.BigEndian.Uint16(p[2:]) != unix.ETH_P_IP || p[4] != 6 || p[5] != 4 {
		return Advertisement{}
	}
	if sender := netip.AddrFrom4([4]byte(p[14:18])); !sender.IsUnspecified() {
		return Advertisement{Addr: sender}
	}
	return Advertisement{Addr: netip.AddrFrom4([4]byte(p[24:28])), Asks: true}
}
