package timesync

import (
	"crypto/x509"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/timeapi"
)

var (
	testPeers   = []netip.Addr{netip.MustParseAddr("192.0.2.11"), netip.MustParseAddr("192.0.2.12"), netip.MustParseAddr("2001:db8::13")}
	testSecrets = [][]byte{[]byte("new generation"), []byte("old generation")}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func nodeSettings(t *testing.T, secrets ...[]byte) *timeapi.Settings {
	t.Helper()
	s, err := NodeSettings(testPeers, secrets)
	must(t, err)
	return s
}

func peerSettings(t *testing.T) *timeapi.Settings {
	t.Helper()
	s, err := PeerSettings(testPeers[0], testPeers, testSecrets)
	must(t, err)
	return s
}

func TestPeerSettings_AreDeterministic(t *testing.T) {
	if a, b := peerSettings(t), peerSettings(t); !reflect.DeepEqual(a, b) {
		t.Errorf("got %v and then %v, want equal settings, because a change restarts chrony", a, b)
	}
}

func TestPeerSettings_CertificateIsValidAtAnyDateInItsCluster(t *testing.T) {
	cert, err := x509.ParseCertificate(peerSettings(t).Server.Certificate)
	must(t, err)
	for secret, want := range map[string]bool{"old generation": true, "another cluster": false} {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(encodePEM("CERTIFICATE", nodeSettings(t, []byte(secret)).CAs...)))
		for _, year := range []int{1970, 2200} {
			_, err := cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: "192.0.2.11", CurrentTime: time.Date(year, 1, 1, 0, 0, 5, 0, time.UTC)})
			if (err == nil) != want {
				t.Errorf("%s in %d: got %v, want valid=%v", secret, year, err, want)
			}
		}
	}
}
