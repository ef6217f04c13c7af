package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"testing"
	"time"
)

// The CA certificate is public, so any server can present it. Only a signature by that CA identifies the cluster.
func TestPinnedTLS_ServerCertificateMustChainToThePinnedCA(t *testing.T) {
	authority := func() *Authority {
		d, _ := newDir(t)
		ca, err := d.Authority()
		if err != nil {
			t.Fatal(err)
		}
		return ca
	}
	pinned, other := authority(), authority()
	for name, c := range map[string]struct {
		issuer  *Authority
		dnsName string
		want    any // a pointer to the type of the error, or nil if the server is accepted
	}{
		"the API server":       {pinned, ServerName, nil},
		"signed by another CA": {other, ServerName, new(x509.UnknownAuthorityError)},
		"a node's certificate": {pinned, "node-1", new(x509.HostnameError)},
	} {
		t.Run(name, func(t *testing.T) {
			chain, _, err := c.issuer.Issue(Leaf{CommonName: c.dnsName, DNSNames: []string{c.dnsName}, Server: true, Backdate: time.Hour}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			leaf, err := ParseCert(chain)
			if err != nil {
				t.Fatal(err)
			}
			found := false
			config := PinnedTLS(HashCA(pinned.Cert), func(*x509.Certificate) { found = true })
			err = config.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf, pinned.Cert}})
			if c.want == nil && err != nil || c.want != nil && !errors.As(err, c.want) {
				t.Errorf("got %v, want %T", err, c.want)
			}
			if want := c.want == nil; found != want {
				t.Errorf("the CA was reported as found: got %t, want %t", found, want)
			}
		})
	}
}
