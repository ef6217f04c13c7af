package bgp

import (
	"strings"
	"testing"
)

// This test covers input that no real router sends. dataplane/announce/services tests working sessions against BIRD.
func TestReadMessage_InvalidInput(t *testing.T) {
	marker := strings.Repeat("\xff", 16)
	for in, want := range map[string]string{
		"SSH-2.0-OpenSSH_9.2p1\r\n": "does not speak BGP",
		marker + "\x00\x05\x04":     "length",
		marker + "\xff\xff\x02":     "length",
		marker + "\x00\x13\x09":     "unknown message type",
		marker + "\x00\x14\x01\x04": "read the router's message",
		marker + "\x00\x20\x01":     "the connection was lost",
		marker + "\x00\x13\x04":     "unexpected message",
		marker + "\x00\x14\x02\xff": "unexpected message",
	} {
		body, err := readMessage(strings.NewReader(in))
		if err == nil {
			err = (&connection{}).handle(body)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("input %q: got error %v, want %q", in, err, want)
		}
	}
}
