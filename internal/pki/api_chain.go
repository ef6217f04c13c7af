package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"slices"
)

// apiChain is the chain of the API's default certificate. OpenSSL follows only the first issuer that fits, so one chain
// cannot lead it both to a previous cluster CA and to the site's root. Pods and nodes get this certificate, so the
// previous CA has priority until it is retired.
func (a *Authority) apiChain() ([]byte, error) {
	if len(a.Others) == 0 {
		return a.siteFirstChain()
	}
	return a.completeChain(slices.Concat(a.Cross, a.siteIntermediates()))
}

func (a *Authority) siteFirstChain() ([]byte, error) {
	return a.completeChain(slices.Concat(a.siteIntermediates(), a.Cross))
}

// siteIntermediates returns the site's chain without its root, which clients must have already.
func (a *Authority) siteIntermediates() []*x509.Certificate { return a.Site[:max(len(a.Site)-1, 0)] }

// completeChain returns the intermediates, the markers and the trusted CAs as PEM.
//
// GnuTLS, which apt uses on Debian 12, splits a chain into runs of certificates that issued one another, and looks for a
// trusted CA only by the names at the end of a run. It misses a CA in the middle of the intermediates. A marker starts
// a new run that names such a CA. GnuTLS then verifies the real path to that CA, of which the marker is not a part.
func (a *Authority) completeChain(intermediates []*x509.Certificate) ([]byte, error) {
	chain := encodeCerts(intermediates)
	for _, issuer := range a.markerIssuers(intermediates) {
		// A marker is not a CA and is valid for no name. No client checks its signature, so the current key also signs
		// the markers of previous CAs, whose keys may have been deleted.
		marker := x509.Certificate{
			SerialNumber: big.NewInt(int64(IssuerGeneration(a.Cert))), Subject: pkix.Name{CommonName: "End of chain"},
			NotBefore: a.Cert.NotBefore, NotAfter: a.Cert.NotAfter,
			BasicConstraintsValid: true, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}
		// Without a random source the signature is deterministic (RFC 6979), so the chain is the same on every call.
		der, err := x509.CreateCertificate(nil, &marker, issuer, a.Cert.PublicKey, a.Key)
		if err != nil {
			return nil, fmt.Errorf("build the chain of the API certificate: %w", err)
		}
		chain = append(chain, EncodeCert(der)...)
	}
	return append(chain, a.TrustPEM()...), nil
}

// markerIssuers returns the CAs that need a marker, newest first. Previous CAs get one only while the chain has room.
func (a *Authority) markerIssuers(intermediates []*x509.Certificate) []*x509.Certificate {
	const maxChainLength = 10 // Java's default limit, including the server's certificate
	withoutMarkers := 1 + len(intermediates) + 1 + len(a.Others)
	// A marker must not push a chain past the limit. A chain that is past it anyway keeps the current CA's marker.
	if len(intermediates) < 2 || withoutMarkers == maxChainLength {
		return nil
	}
	issuers := []*x509.Certificate{a.Cert}
	if len(a.Cross) == 0 || !intermediates[0].Equal(a.Cross[0]) {
		return issuers // The path leads to the site's root.
	}
	// The oldest CA needs no marker, because it is at the end of the first run.
	for _, cross := range a.Cross[:len(a.Cross)-1] {
		if withoutMarkers+len(issuers) < maxChainLength {
			issuers = append(issuers, &x509.Certificate{RawSubject: cross.RawIssuer, SubjectKeyId: cross.AuthorityKeyId})
		}
	}
	return issuers
}
