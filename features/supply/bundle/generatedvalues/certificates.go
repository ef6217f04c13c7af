package generatedvalues

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"slices"
	"strings"
)

// asPEM undoes the base64 encoding or the indentation that a PEM block has inside a configuration file.
func asPEM(value string) []byte {
	if decoded, err := base64.StdEncoding.DecodeString(value); err == nil {
		return decoded
	}
	var unindented []byte
	for line := range strings.Lines(value) {
		unindented = append(unindented, strings.TrimLeft(line, " ")...)
	}
	return unindented
}

// parseCertificate returns nil for any other value.
func parseCertificate(value string) *x509.Certificate {
	if block, _ := pem.Decode(asPEM(value)); block != nil {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			return certificate
		}
	}
	return nil
}

// SplitCertificates separates the certificates and their private keys from the other values.
func (v Values) SplitCertificates() (certificates, others Values) {
	for _, value := range v {
		if parseCertificate(value) != nil || slices.ContainsFunc(v, func(certificate string) bool {
			_, err := tls.X509KeyPair(asPEM(certificate), asPEM(value))
			return err == nil
		}) {
			certificates = append(certificates, value)
		} else {
			others = append(others, value)
		}
	}
	return certificates, others
}

// isSignedBy reports whether both values are certificates, and the second has issued the first.
func isSignedBy(value, issuer string) bool {
	certificate, ca := parseCertificate(value), parseCertificate(issuer)
	return certificate != nil && ca != nil && certificate.CheckSignatureFrom(ca) == nil
}
