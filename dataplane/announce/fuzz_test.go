package announce

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"
)

// FuzzNeighborPacket checks that only ARP and NDP packets yield an address, that nothing past snapLen matters, and that
// the result survives a round trip through this package's own packets.
func FuzzNeighborPacket(f *testing.F) {
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 1}
	v4, v6 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("2001:db8::1")
	for _, seed := range []frame{arpProbe(v4, mac), arpAnnouncement(v4, mac), ndpProbe(v6, mac), ndpAdvertisement(v6, mac)} {
		if !readARP(seed.packet).Addr.IsValid() && !readNDP(seed.packet).Addr.IsValid() {
			f.Fatalf("the seed %x is ignored", seed.packet)
		}
		f.Add(seed.packet)
		f.Add(seed.packet[:27])
		f.Add(slices.Concat(seed.packet, make([]byte, snapLen)))
		otherProtocol := bytes.Clone(seed.packet)
		otherProtocol[2], otherProtocol[6] = 0, 0
		f.Add(otherProtocol)
	}
	f.Fuzz(func(t *testing.T, packet []byte) {
		if readARP(packet).Addr.IsValid() && !bytes.HasPrefix(packet, []byte{0, 1, 8, 0, 6, 4}) {
			t.Error("got an address from a packet that is not ARP for IPv4 over Ethernet")
		}
		if readNDP(packet).Addr.IsValid() && (packet[6] != 58 || packet[7] != 255 || packet[40] != 135 && packet[40] != 136) {
			t.Error("got an address from a packet that is not a neighbour solicitation or advertisement from this link")
		}
		for _, p := range []protocol{arp, ndp} {
			want := p.parse(packet)
			if got := p.parse(packet[:min(len(packet), snapLen)]); got.Addr != want.Addr || got.Asks != want.Asks {
				t.Errorf("%s: got %+v from the first %d bytes, want %+v", p.name, got, snapLen, want)
			}
			if !want.Addr.IsValid() {
				continue
			}
			build := p.buildAnnouncement
			if want.Asks {
				build = p.buildProbe
			}
			if got := p.parse(build(want.Addr, mac).packet); got.Addr != want.Addr || got.Asks != want.Asks {
				t.Errorf("%s: got %+v after a round trip, want %+v", p.name, got, want)
			}
		}
	})
}
