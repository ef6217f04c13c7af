package alive

import (
	"bytes"
	"net"
	"net/netip"
	"slices"
	"testing"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
)

// FuzzLivenessPacket compares parsePacket with the ICMP parser of golang.org/x/net.
func FuzzLivenessPacket(f *testing.F) {
	const id = 7
	addr := two.As16()
	hint := slices.Concat(hintPayloadPrefix, addr[:])
	for _, kind := range []byte{0, 8, 128, 129} {
		for _, payload := range [][]byte{nil, hint, slices.Concat(hint, []byte{0})} {
			packet, v6 := append([]byte{kind, 5: id, 7: 1}, payload...), kind >= 128
			if !v6 {
				packet = append([]byte{0x45, 19: 0}, packet...)
			}
			f.Add(packet, v6)
		}
	}
	f.Add([]byte{0x4f}, false)
	f.Fuzz(func(t *testing.T, packet []byte, v6 bool) {
		s, message := socket{id: id, echoRequestType: 8}, packet
		var request, reply icmp.Type = ipv4.ICMPTypeEcho, ipv4.ICMPTypeEchoReply
		if v6 {
			s = socket{id: id, v6: true, echoRequestType: 128, echoReplyType: 129}
			request, reply = ipv6.ICMPTypeEchoRequest, ipv6.ICMPTypeEchoReply
		} else if len(packet) > 0 {
			message = packet[min(len(packet), 4*int(packet[0]%16)):]
		}
		wantReply, wantHint := false, netip.Addr{}
		if len(message) > 0 && (message[0] == s.echoRequestType || message[0] == s.echoReplyType) {
			if m, err := icmp.ParseMessage(request.Protocol(), message); err == nil {
				echo := m.Body.(*icmp.Echo)
				wantReply = m.Type == reply && echo.ID == id
				if m.Type == request && len(echo.Data) == len(hint) && bytes.HasPrefix(echo.Data, hintPayloadPrefix) {
					wantHint = netip.MustParseAddr(net.IP(echo.Data[len(hintPayloadPrefix):]).String())
				}
			}
		}
		if gotReply, gotHint := s.parsePacket(packet); gotReply != wantReply || gotHint != wantHint {
			t.Errorf("got reply %v and hint %v, want %v and %v", gotReply, gotHint, wantReply, wantHint)
		}
	})
}

func TestReceive_ReturnsWhilePacketsKeepArriving(t *testing.T) {
	self := netip.MustParseAddr("127.0.0.1") // in the network namespace that TestMain created
	s, err := openSocket(self)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	ping := func() {
		if _, err := s.ping([]netip.Addr{self}); err != nil {
			t.Error(err)
		}
	}
	for range 100 {
		ping()
	}
	replies := 0
	s.receive(func(netip.Addr) {
		if replies++; replies <= maxPacketsPerRound {
			ping()
		}
	}, func(_, _ netip.Addr) {})
	// The kernel may defer delivery under load, which ends the call early.
	if replies > maxPacketsPerRound {
		t.Errorf("got %d replies, want at most %d", replies, maxPacketsPerRound)
	}
}
