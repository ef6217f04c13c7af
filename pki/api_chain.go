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

// completeChain returns the intermediates and the trusted CAs as PEM.
//
// GnuTLS, which apt uses on Debian 12, looks for a trusted CA only by the names in the last certificate that is not
// self-signed. With several intermediates, that one may not name the cluster CA. The chain then ends with a marker: a
// certificate that the cluster CA issued, and that is valid for no name.
func (a *Authority) completeChain(intermediates []*x509.Certificate) ([]byte, error) {
	chain := encodeCerts(intermediates)
	if len(intermediates) > 1 {
		marker := x509.Certificate{
			SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "End of chain"}, NotBefore: a.Cert.NotBefore, NotAfter: a.Cert.NotAfter,
			BasicConstraintsValid: true, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		}
		// Without a random source the signature is deterministic (RFC 6979), so the chain is the same on every call.
		der, err := x509.CreateCertificate(nil, &marker, a.Cert, a.Cert.PublicKey, a.Key)
		if err != nil {
			return nil, fmt.Errorf("build the chain of the API certificate: %w", err)
		}
		chain = append(chain, EncodeCert(der)...)
	}
	return append(chain, a.TrustPEM()...), nil
}
