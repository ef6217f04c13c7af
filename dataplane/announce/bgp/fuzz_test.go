package bgp

import (
	"bytes"
	"encoding/binary"
	"io"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	gobgp "github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

func dualStackOffer(localASN, peerASN uint32) *sessionParams {
	p := &sessionParams{Peering: Peering{LocalASN: localASN, PeerASN: peerASN, Hold: time.Minute, Multihop: true,
		ID: netip.MustParseAddr("192.0.2.2"), OtherHop: netip.MustParseAddr("2001:db8::2")}}
	p.initLocalOffer(p.ID)
	return p
}

// FuzzMessage checks that readMessage consumes exactly one message of at most 4096 bytes, and that an accepted OPEN
// yields a usable hold time and the same session after a round trip.
func FuzzMessage(f *testing.F) {
	router := dualStackOffer(64500, 64512)
	open, err := router.openMessage(true)
	if err != nil {
		f.Fatal(err)
	}
	update, err := router.updateMessage(router.ID, Route{})
	if err != nil {
		f.Fatal(err)
	}
	for _, m := range []*gobgp.BGPMessage{open, update,
		gobgp.NewBGPKeepAliveMessage(), gobgp.NewBGPNotificationMessage(6, 2, nil), gobgp.NewBGPRouteRefreshMessage(1, 0, 1)} {
		seed, err := m.Serialize()
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	extended, err := io.ReadAll(openMessageWithParams("\xff\xff\x00\x09\x02\x00\x06\x01\x04\x00\x02\x00\x01"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(extended)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		body, err := readMessage(r)
		consumed := len(data) - r.Len()
		if consumed > 4096 {
			t.Fatalf("read %d bytes, want at most 4096", consumed)
		}
		if err != nil {
			return
		}
		if want := int(binary.BigEndian.Uint16(data[16:])); consumed != want {
			t.Fatalf("read %d bytes, want %d", consumed, want)
		}
		if open, ok := body.(*gobgp.BGPOpen); ok {
			checkNegotiation(t, open)
		} else if (&connection{}).handle(body) == nil {
			t.Errorf("got no error for %T before the OPEN", body)
		}
	})
}

func checkNegotiation(t *testing.T, open *gobgp.BGPOpen) {
	want, got := dualStackOffer(64512, 64500), dualStackOffer(64512, 64500)
	if want.negotiate(open) != nil {
		return
	}
	if want.Hold != 0 && (want.Hold < 3*time.Second || want.Hold > time.Minute) {
		t.Errorf("got the hold time %v, want 0, or 3s to 1m", want.Hold)
	}
	encoded, err := open.Serialize()
	if err != nil {
		t.Fatal(err)
	}
	if len(encoded) > 10+255 {
		return // gobgp cannot write the extended lengths of RFC 9072.
	}
	body, err := parseOpen(encoded)
	if err == nil {
		err = got.negotiate(body.(*gobgp.BGPOpen))
	}
	if err != nil || got.Hold != want.Hold || got.fourByteASN != want.fourByteASN || !maps.Equal(got.nextHops, want.nextHops) {
		t.Errorf("got %+v and error %v after a round trip, want %+v", got, err, want)
	}
}

func TestReadMessage_RefusesALongMessageAfterItsHeader(t *testing.T) {
	for length, want := range map[uint16]int{4096: 4096, 4097: gobgp.BGP_HEADER_LENGTH} {
		data := slices.Concat(binary.BigEndian.AppendUint16(bytes.Repeat([]byte{0xff}, 16), length), []byte{gobgp.BGP_MSG_UPDATE}, make([]byte, length))
		r := bytes.NewReader(data)
		if _, err := readMessage(r); (err == nil) != (length == 4096) || len(data)-r.Len() != want {
			t.Errorf("length %d: got error %v after %d bytes, want %d bytes and an error only above 4096", length, err, len(data)-r.Len(), want)
		}
	}
}
