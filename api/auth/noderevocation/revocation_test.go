package noderevocation

import (
	"crypto/x509"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_OnlyEarlierCertificatesAreRevoked(t *testing.T) {
	property.Check(t, 500, func(t *rapid.T) {
		revocation := Revocation{IssuedBefore: time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)}
		life := time.Duration(rapid.Int64Range(600, 10*365*24*3600).Draw(t, "lifetime")) * time.Second
		distance, isEarlier := time.Duration(rapid.Int64Range(2, 1e8).Draw(t, "distance"))*time.Second, rapid.Bool().Draw(t, "earlier")
		if isEarlier {
			distance = -distance
		}
		issued := revocation.IssuedBefore.Add(distance)
		c := &x509.Certificate{NotBefore: issued.Add(-max(5*time.Minute, min(48*time.Hour, life/100))).Truncate(time.Second), NotAfter: issued.Add(life)}
		if got := revocation.Revokes(c); got != isEarlier || (Revocation{}).Revokes(c) {
			t.Fatalf("got revoked %t for a certificate of %v, want %t", got, issued, isEarlier)
		}
	})
}
