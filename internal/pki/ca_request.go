package pki

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
)

// caExtensions request basicConstraints CA:TRUE with pathlen:0, and the key usages digitalSignature, keyCertSign and
// cRLSign (RFC 5280, sections 4.2.1.9 and 4.2.1.3).
var caExtensions = []pkix.Extension{
	{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Critical: true, Value: []byte{0x30, 0x06, 0x01, 0x01, 0xff, 0x02, 0x01, 0x00}},
	{Id: asn1.ObjectIdentifier{2, 5, 29, 15}, Critical: true, Value: []byte{0x03, 0x02, 0x01, 0x86}},
}

// NewCARequest returns a PEM certificate signing request (CSR) for the cluster CA of the given generation. subject is
// empty or has OpenSSL's form, such as "/O=Example/CN=Cluster CA". The generation is appended to the common name,
// because IssuerGeneration reads it from there.
func NewCARequest(keyPEM []byte, subject string, generation int) ([]byte, error) {
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	name, err := encodeSubject(subject, generation)
	if err != nil {
		return nil, err
	}
	return signCARequest(&x509.CertificateRequest{RawSubject: name}, key)
}

// NextCARequest returns a PEM CSR for g.NextCAKey. Under a site CA, an empty subject means the current one.
func (g Generation) NextCARequest(subject string) ([]byte, error) {
	if subject != "" || !g.UnderSiteCA() {
		return NewCARequest(g.NextCAKey, subject, g.Number+1)
	}
	key, keyErr := ParseKey(g.NextCAKey)
	current, certErr := ParseCert(g.Bundle.CA.Cert)
	if err := errors.Join(keyErr, certErr); err != nil {
		return nil, err
	}
	name, err := nextSubject(current, g.Number)
	if err != nil {
		return nil, err
	}
	return signCARequest(&x509.CertificateRequest{RawSubject: name}, key)
}

// RenewalRequest returns a PEM CSR with the key and subject of the generation's cluster CA.
func (g Generation) RenewalRequest() ([]byte, error) {
	if !g.UnderSiteCA() {
		return nil, errors.New("the cluster CA is self-signed, so there is no certificate to renew: run `controld certificates csr` without --renew")
	}
	ca, err := g.Bundle.CA.authority()
	if err != nil {
		return nil, err
	}
	return signCARequest(&x509.CertificateRequest{RawSubject: ca.Cert.RawSubject}, ca.Key)
}

func signCARequest(request *x509.CertificateRequest, key crypto.Signer) ([]byte, error) {
	request.ExtraExtensions = caExtensions
	der, err := x509.CreateCertificateRequest(rand.Reader, request, key)
	if err != nil {
		return nil, fmt.Errorf("create the CSR: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}), nil
}
