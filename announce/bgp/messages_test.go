package bgp

import (
	"strings"
	"testing"
)

// What goes well is tested with a real router, in announce/services. This is what no such router sends.
func TestWhatIsNoBGPEndsTheSessionAlone(t *testing.T) {
	marker := strings.Repeat("\xff", 16)
	for in, want := range map[string]string{
		"SSH-2.0-OpenSSH_9.2p1\r\n": "does not speak BGP",
		marker + "\x00\x05\x04":     "length",
		marker + "\xff\xff\x02":     "length",
		marker + "\x00\x13\x09":     "unknown message type",
		marker + "\x00\x14\x01\x04": "read the router's message",
		marker + "\x00\x20\x01":     "the connection ended",
		marker + "\x00\x13\x04":     "out of turn",
		marker + "\x00\x14\x02\xff": "out of turn",
	} {
		body, err := read(strings.NewReader(in))
		if err == nil {
			err = (&exchange{}).take(body)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", in, err, want)
		}
	}
}
