package pki

import (
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"time"
)

const (
	// AuthorityLifetime is how long a certificate authority is valid.
	AuthorityLifetime = 10 * 365 * 24 * time.Hour
	// LeafLifetime is how long a certificate of a peer or an operator is valid.
	LeafLifetime = 365 * 24 * time.Hour
	// backdate tolerates hosts whose clocks are a little behind the issuer's.
	backdate = 5 * time.Minute
	// longBackdate keeps a new certificate with the full lifetime valid on peers that boot with clocks hours apart.
	longBackdate = 48 * time.Hour
)

// Authority is a certificate authority with its key.
type Authority struct {
	Cert *x509.Certificate
	Key  crypto.Signer
	// Others are trusted beside it: authorities of before that issue no longer.
	Others []*x509.Certificate
	// Cross certify the same key by the authority before this one, that one's by the
	// one before it, and so on. They are sent with every certificate, so that who knows
	// only an older authority can verify it.
	Cross []*x509.Certificate
	// Site is the parsed form of Pair.Site.
	Site []*x509.Certificate
}

// ErrEnded says that an authority can issue nothing that would be valid.
var ErrEnded = errors.New("the CA has expired")

// NewAuthority makes a self-signed authority with the given common name, valid
// for AuthorityLifetime from now.
func NewAuthority(commonName string, now time.Time) (*Authority, error) {
	return newAuthority(commonName, now.Add(-backdate), now.Add(AuthorityLifetime))
}

func newAuthority(commonName string, from, to time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate key of CA %q: %w", commonName, err)
	}
	return selfSign(&x509.Certificate{Subject: pkix.Name{CommonName: commonName}}, key, from, to)
}

// selfSign creates a CA with the subject and the subject key identifier of model.
func selfSign(model *x509.Certificate, key crypto.Signer, from, to time.Time) (*Authority, error) {
	commonName := model.Subject.CommonName
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               model.Subject,
		RawSubject:            model.RawSubject,
		SubjectKeyId:          model.SubjectKeyId,
		NotBefore:             from.UTC(),
		NotAfter:              to.UTC(),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign CA %q: %w", commonName, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse CA %q: %w", commonName, err)
	}
	return &Authority{Cert: cert, Key: key}, nil
}

// Leaf says what a certificate is for.
type Leaf struct {
	CommonName    string
	Organizations []string // become Kubernetes groups in a client certificate
	DNSNames      []string
	IPs           []net.IP
	Server        bool          // usable as a TLS server
	Client        bool          // usable as a TLS client
	Lifetime      time.Duration // from now; 0 means LeafLifetime
	Backdate      time.Duration // valid from so long before now; 0 means two days, or five minutes below LeafLifetime
}

func (l Leaf) backdate() time.Duration {
	if cmp.Or(l.Lifetime, LeafLifetime) < LeafLifetime {
		return cmp.Or(l.Backdate, backdate)
	}
	return cmp.Or(l.Backdate, longBackdate)
}

// Issue makes a new key and a certificate for it, valid from before now. Chain follows
// the certificate in the PEM. It returns ErrEnded where nothing valid can be issued.
func (a *Authority) Issue(l Leaf, now time.Time) (certPEM, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate key of %q: %w", l.CommonName, err)
	}
	certPEM, err = a.IssueFor(l, key.Public(), now)
	if err != nil {
		return nil, nil, err
	}
	keyPEM, err = EncodeKey(key)
	if err != nil {
		return nil, nil, err
	}
	return certPEM, keyPEM, nil
}

// IssueFor is like Issue for a key that somebody else holds.
func (a *Authority) IssueFor(l Leaf, key crypto.PublicKey, now time.Time) (certPEM []byte, err error) {
	der, err := a.sign(l, key, now)
	if err != nil {
		return nil, err
	}
	return append(EncodeCert(der), a.Chain()...), nil
}

// Chain is what is sent behind a certificate that the authority has issued, in PEM:
// first the cross certificates, since some verifiers (OpenSSL) take the first issuer
// that fits and never look for another; then the authorities themselves, so that a
// client that knows only the hash of one can find it in the handshake.
func (a *Authority) Chain() []byte {
	return append(encodeCerts(a.Cross), a.TrustPEM()...)
}

// TrustPEM are the certificates by which those that the authority has issued, and the
// living ones of the authorities before it, are verified. Its own is the first.
func (a *Authority) TrustPEM() []byte {
	return append(a.CertPEM(), encodeCerts(a.Others)...)
}

// certify makes a cross certificate: the name and key of another authority, signed by
// this one, in PEM. It does so after its own end too: the clock that says so may be wrong.
func (a *Authority) certify(other *x509.Certificate) ([]byte, error) {
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		SerialNumber:          serial,
		RawSubject:            other.RawSubject,
		SubjectKeyId:          other.SubjectKeyId, // by which verifiers match issuers, the same in both certificates
		NotBefore:             other.NotBefore,
		NotAfter:              earlier(other.NotAfter, a.Cert.NotAfter),
		KeyUsage:              other.KeyUsage,
		BasicConstraintsValid: true,
		IsCA:                  true,
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.Cert, other.PublicKey, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign CA %q by %q: %w", other.Subject.CommonName, a.Cert.Subject.CommonName, err)
	}
	return EncodeCert(der), nil
}

func (a *Authority) sign(l Leaf, pub crypto.PublicKey, now time.Time) ([]byte, error) {
	serial, err := newSerial()
	if err != nil {
		return nil, err
	}
	if !now.Before(a.Cert.NotAfter) {
		return nil, fmt.Errorf("certificate of %q: %w", l.CommonName, a.ended(now))
	}
	t := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               pkix.Name{CommonName: l.CommonName, Organization: l.Organizations},
		DNSNames:              l.DNSNames,
		IPAddresses:           l.IPs,
		NotBefore:             later(now.Add(-l.backdate()), a.Cert.NotBefore).UTC(),
		NotAfter:              earlier(now.Add(cmp.Or(l.Lifetime, LeafLifetime)), a.Cert.NotAfter).UTC(),
		KeyUsage:              x509.KeyUsageDigitalSignature,
		BasicConstraintsValid: true,
	}
	if l.Server {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	if l.Client {
		t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.Cert, pub, a.Key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate of %q: %w", l.CommonName, err)
	}
	return der, nil
}

func (a *Authority) ended(now time.Time) error {
	return fmt.Errorf("%w: %s was valid until %s, and the clock says %s", ErrEnded, a.Cert.Subject.CommonName, a.Cert.NotAfter.Format(time.RFC3339), now.UTC().Format(time.RFC3339))
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Within is now, or the nearest time at which c is valid.
func Within(c *x509.Certificate, now time.Time) time.Time {
	return earlier(later(now, c.NotBefore), c.NotAfter)
}

// CertPEM is the authority's certificate.
func (a *Authority) CertPEM() []byte { return EncodeCert(a.Cert.Raw) }

// Pool holds what TrustPEM does.
func (a *Authority) Pool() *x509.CertPool {
	p := x509.NewCertPool()
	p.AddCert(a.Cert)
	for _, c := range a.Others {
		p.AddCert(c)
	}
	return p
}

// ParseAuthority reads an authority from PEM, and checks that the key belongs to
// the first certificate; others behind it are Others.
func ParseAuthority(certPEM, keyPEM []byte) (*Authority, error) {
	all, err := ParseCerts(certPEM)
	if err != nil {
		return nil, err
	}
	cert := all[0]
	if !cert.IsCA {
		return nil, fmt.Errorf("certificate %q is not a CA", cert.Subject.CommonName)
	}
	key, err := ParseKey(keyPEM)
	if err != nil {
		return nil, err
	}
	type equal interface{ Equal(crypto.PublicKey) bool }
	if pub, ok := key.Public().(equal); !ok || !pub.Equal(cert.PublicKey) {
		return nil, fmt.Errorf("the key does not belong to the certificate %q", cert.Subject.CommonName)
	}
	return &Authority{Cert: cert, Key: key, Others: all[1:]}, nil
}

// EncodeCert puts a DER certificate into PEM.
func EncodeCert(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// EncodeKey puts a private key into PKCS#8 PEM.
func EncodeKey(k crypto.Signer) ([]byte, error) {
	der, err := x509.MarshalPKCS8PrivateKey(k)
	if err != nil {
		return nil, fmt.Errorf("encode private key: %w", err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// ParseCert reads the first certificate of a PEM file.
func ParseCert(p []byte) (*x509.Certificate, error) {
	b, _ := pem.Decode(p)
	if b == nil || b.Type != "CERTIFICATE" {
		return nil, errors.New("no PEM certificate found")
	}
	c, err := x509.ParseCertificate(b.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	return c, nil
}

// ParseKey reads a PKCS#8 private key.
func ParseKey(p []byte) (crypto.Signer, error) {
	b, _ := pem.Decode(p)
	if b == nil || b.Type != "PRIVATE KEY" {
		return nil, errors.New("no PEM private key found")
	}
	k, err := x509.ParsePKCS8PrivateKey(b.Bytes)
	if err != nil {
		return nil, errors.New("parse private key: not valid PKCS#8") // the cause could quote key bytes
	}
	s, ok := k.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("private key of type %T cannot sign", k)
	}
	return s, nil
}

func newSerial() (*big.Int, error) {
	n, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("generate serial number: %w", err)
	}
	return n.Add(n, big.NewInt(1)), nil
}
