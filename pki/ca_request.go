package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// caExtensions request basicConstraints CA:TRUE with pathlen:0, and the key usages digitalSignature, keyCertSign and
// cRLSign (RFC 5280, sections 4.2.1.9 and 4.2.1.3).
var caExtensions = []pkix.Extension{
	{Id: asn1.ObjectIdentifier{2, 5, 29, 19}, Critical: true, Value: []byte{0x30, 0x06, 0x01, 0x01, 0xff, 0x02, 0x01, 0x00}},
	{Id: asn1.ObjectIdentifier{2, 5, 29, 15}, Critical: true, Value: []byte{0x03, 0x02, 0x01, 0x86}},
}

// NewCAKey returns a PEM private key for a cluster CA that a site CA is going to certify.
func NewCAKey() ([]byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the key of the cluster CA: %w", err)
	}
	return EncodeKey(key)
}

// NewCARequest returns a PEM certificate signing request (CSR) for the cluster CA of the given generation. subject is
// empty or has OpenSSL's form, such as "/O=Example/CN=Cluster CA". The generation is appended to the common name,
// because IssuerGeneration reads it from there.
func NewCARequest(keyPEM []byte, subject string, generation int) ([]byte, error) {
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	name, err := parseSubject(subject)
	if err != nil {
		return nil, err
	}
	name.CommonName += "-" + strconv.Itoa(generation)
	return signCARequest(&x509.CertificateRequest{Subject: name}, key)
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
	name := current.Subject
	name.CommonName = strings.TrimSuffix(name.CommonName, strconv.Itoa(g.Number)) + strconv.Itoa(g.Number+1)
	return signCARequest(&x509.CertificateRequest{Subject: name}, key)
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

func parseSubject(text string) (pkix.Name, error) {
	name := pkix.Name{CommonName: "tripod-ca"}
	lists := map[string]*[]string{"C": &name.Country, "ST": &name.Province, "L": &name.Locality, "O": &name.Organization, "OU": &name.OrganizationalUnit}
	for part := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '/' }) {
		attribute, value, _ := strings.Cut(part, "=")
		attribute, value = strings.ToUpper(strings.TrimSpace(attribute)), strings.TrimSpace(value)
		switch list := lists[attribute]; {
		case value == "", strings.Contains(value, "="), list == nil && attribute != "CN":
			return name, fmt.Errorf("the subject has the invalid part %q: use the form /O=Example/CN=Name, with the attributes C, ST, L, O, OU and CN", part)
		case list == nil:
			name.CommonName = value
		default:
			*list = append(*list, value)
		}
	}
	return name, nil
}
