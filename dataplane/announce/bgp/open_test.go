package bgp

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// openMessageWithParams is an OPEN of AS 64500 with the given optional parameters and their length.
func openMessageWithParams(parameters string) *strings.Reader {
	body := "\x04\xfb\xf4\x00\x5a\xc0\x00\x02\x01" + parameters
	length := gobgp.BGP_HEADER_LENGTH + len(body)
	return strings.NewReader(strings.Repeat("\xff", 16) + string([]byte{byte(length >> 8), byte(length), gobgp.BGP_MSG_OPEN}) + body)
}

func TestOpen_ContinuesAfterUnreadableCapability(t *testing.T) {
	// Software version in its newer encoding, multiprotocol IPv4 and IPv6, and AS numbers of four bytes: 26 bytes.
	const capabilities = "\x4b\x06os/1.0" + "\x01\x04\x00\x01\x00\x01" + "\x01\x04\x00\x02\x00\x01" + "\x41\x04\x00\x00\xfb\xf4"
	for name, parameters := range map[string]string{
		"plain":             "\x1c\x02\x1a" + capabilities,
		"RFC 9072":          "\xff\xff\x00\x1d\x02\x00\x1a" + capabilities,
		"RFC 9072 and long": "\xff\xff\x01\x1e\x02\x01\x1b\xf0\xff" + strings.Repeat("x", 255) + capabilities,
	} {
		x := sessionParams{Peering: Peering{PeerASN: 64500, LocalASN: 64512, Hold: time.Minute, Multihop: true,
			ID: netip.MustParseAddr("192.0.2.2"), OtherHop: netip.MustParseAddr("2001:db8::2")}}
		x.initLocalOffer(x.ID)
		body, err := readMessage(openMessageWithParams(parameters))
		if err == nil {
			err = x.negotiate(body.(*gobgp.BGPOpen))
		}
		if err != nil || !x.fourByteASN || len(x.nextHops) != 2 {
			t.Errorf("%s: got four-byte AS %v, next hops %v, error %v; want four-byte AS and both families", name, x.fourByteASN, x.nextHops, err)
		}
	}
}

func TestOpen_WrongLengthsAreRefused(t *testing.T) {
	for _, parameters := range []string{"\x05\x02", "\x01\x02", "\x04\x02\x02\x41\x04", "\x05\x02\x03\x41\x01\x00", "\xff\xff\x00\x09\x02", "\xff\xff\x00\x02\x02\x00"} {
		if body, err := readMessage(openMessageWithParams(parameters)); err == nil {
			t.Errorf("%q: got %+v, want an error", parameters, body)
		}
	}
}

func TestOtherFamilyNextHop_UsesSessionInterface(t *testing.T) {
	p := netip.MustParsePrefix
	interfaces := [][]netip.Prefix{
		{p("10.0.0.2/24"), p("fd00::9/64"), p("fd00::2/64")},
		{p("192.0.2.2/24"), p("fe80::2/64"), p("2001:db8::100/128"), p("2001:db8::2/64")},
		{p("198.51.100.2/24")},
	}
	for local, want := range map[string]string{"10.0.0.2": "fd00::2", "192.0.2.2": "2001:db8::2", "198.51.100.2": "fd00::2"} {
		if got := otherFamilyNextHop(netip.MustParseAddr(local), netip.MustParseAddr("fd00::2"), interfaces); got.String() != want {
			t.Errorf("session from %s: got %s, want %s", local, got, want)
		}
	}
}
