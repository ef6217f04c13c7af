package pki

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// ErrOtherKey means that none of the given certificates is for the expected key.
var ErrOtherKey = errors.New("none of the certificates is for the key of this cluster's CSR: give the certificate that the site CA issued for that CSR, with its chain")

// siteCertifiedKey is the key of a cluster CA with its validated chain, from its own certificate to the site's root.
type siteCertifiedKey struct {
	key   crypto.Signer
	chain []*x509.Certificate
}

func newSiteCertifiedKey(keyPEM, certsPEM []byte, now time.Time) (*siteCertifiedKey, error) {
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	certs, err := ParseCerts(certsPEM)
	if err != nil {
		return nil, err
	}
	chain, err := buildSiteChain(key.Public(), certs, now)
	if err != nil {
		return nil, err
	}
	return &siteCertifiedKey{key: key, chain: chain}, nil
}

// authority returns a self-signed CA with the subject, key and key identifier of the site's certificate. Whatever it
// issues can be verified with either certificate.
func (s *siteCertifiedKey) authority(from, to time.Time) (*Authority, error) {
	return selfSign(s.chain[0], s.key, from, to)
}

// FirstSiteGeneration creates the CAs of a new cluster whose cluster CA has the given key. certsPEM holds the site's
// certificate for that key and its chain up to the root, in any order. apiNames must be normalized.
func FirstSiteGeneration(keyPEM, certsPEM []byte, apiNames []string, now time.Time) (Generation, error) {
	return newSiteGeneration(1, nil, keyPEM, certsPEM, apiNames, now)
}

// NextSiteGeneration creates the successor of g from g.NextCAKey and the site's certificates for that key.
func (g Generation) NextSiteGeneration(certsPEM []byte, now time.Time) (Generation, error) {
	return newSiteGeneration(g.Number+1, &g.Bundle, g.NextCAKey, certsPEM, g.Bundle.APINames, now)
}

func newSiteGeneration(number int, previous *Bundle, keyPEM, certsPEM []byte, apiNames []string, now time.Time) (Generation, error) {
	site, err := newSiteCertifiedKey(keyPEM, certsPEM, now)
	if err != nil {
		return Generation{}, err
	}
	if subject := site.chain[0].Subject; subject.CommonName == "" || IssuerGeneration(&x509.Certificate{Issuer: subject}) != number {
		return Generation{}, fmt.Errorf("the common name %q does not end in \"-%d\", the number of the CA generation: have the certificate issued with the common name of the CSR", subject.CommonName, number)
	}
	b, err := newBundleWithSiteKey(number, previous, site, now)
	if err != nil {
		return Generation{}, err
	}
	b.CA.Site, b.APINames = encodeCerts(site.chain), apiNames
	g := Generation{Number: number, Made: now.UTC().Truncate(time.Second), Bundle: *b}
	return g, g.CheckAPINames()
}

// WithRenewedSiteChain returns g with another certificate and chain for the key of its cluster CA.
func (g Generation) WithRenewedSiteChain(certsPEM []byte, now time.Time) (Generation, error) {
	site, err := newSiteCertifiedKey(g.Bundle.CA.Key, certsPEM, now)
	if err != nil {
		return g, err
	}
	current, err := ParseCert(g.Bundle.CA.Cert)
	if err != nil {
		return g, err
	}
	renewed := site.chain[0]
	if !bytes.Equal(renewed.RawSubject, current.RawSubject) || len(renewed.SubjectKeyId) > 0 && !bytes.Equal(renewed.SubjectKeyId, current.SubjectKeyId) {
		return g, fmt.Errorf("a renewed certificate must keep the subject %q and the subject key identifier %X: have it issued again, or rotate the CA with `controld certificates csr`", FormatName(current.Subject), current.SubjectKeyId)
	}
	g.Bundle.CA.Site = encodeCerts(site.chain)
	return g, g.CheckAPINames()
}

// UnderSiteCA reports whether a site CA has certified the generation's cluster CA.
func (g Generation) UnderSiteCA() bool { return len(g.Bundle.CA.Site) > 0 }

// siteChainPath returns the path of the site's certificates for the cluster CA.
func (d Dir) siteChainPath() string { return d.file("ca-site.crt") }
