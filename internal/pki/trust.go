package pki

import (
	"crypto/x509"
	"slices"
)

// TrustPath is the API path that returns the trusted CAs, as a Trust in JSON, to any authenticated user.
const TrustPath = "/tripod/v1/authorities"

// CertificatesAnnotation is the Node annotation in which a node reports its certificates, as a JSON list of
// Certificate. `controld certificates` shows them, and a CA is not retired while a node reports a certificate from it.
const CertificatesAnnotation = "tripod.dev/certificates"

// Trust is the information that a node or another client needs to keep up with CA rotation.
type Trust struct {
	// Generation is the number of the issuing CA generation.
	Generation int `json:"generation"`
	// Bundle holds the trusted cluster CAs in PEM, with the issuing CA first.
	Bundle string `json:"bundle"`
	// Issuer is the HashCA of the issuing CA. Certificates from other CAs should be renewed regardless of their
	// remaining lifetime.
	Issuer string `json:"issuer"`
}

// Trust returns the CAs that this peer's cluster trusts.
func (d Dir) Trust() (Trust, error) {
	ca, err := d.Authority()
	if err != nil {
		return Trust{}, err
	}
	return Trust{Generation: IssuerGeneration(ca.Cert), Bundle: string(ca.TrustPEM()), Issuer: HashCA(ca.Cert)}, nil
}

// RemoveRetired returns a PEM bundle without the retired predecessors of a. They are recognized by the cross
// certificates that they signed, so unrelated CAs are kept. A bundle that is invalid or does not contain a yet is
// returned unchanged.
func (a *Authority) RemoveRetired(bundle []byte) []byte {
	all, err := ParseCerts(bundle)
	if err != nil || !slices.ContainsFunc(all, a.Cert.Equal) {
		return bundle
	}
	keep := slices.DeleteFunc(slices.Clone(all), func(c *x509.Certificate) bool {
		return !c.Equal(a.Cert) && !slices.ContainsFunc(a.Others, c.Equal) &&
			slices.ContainsFunc(a.Cross, func(x *x509.Certificate) bool { return x.CheckSignatureFrom(c) == nil })
	})
	if len(keep) == len(all) {
		return bundle
	}
	return encodeCerts(keep)
}
