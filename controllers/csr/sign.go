package csr

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	certv1 "k8s.io/api/certificates/v1"
)

// backdate tolerates clocks of other hosts that are behind; upstream's value.
const backdate = 5 * time.Minute

// backdateFor backdates a node's certificate by up to two days, so that it works when a site boots with clocks hours
// apart. Nodes renew at a fraction of the validity period, so a short lifetime gets less.
func backdateFor(req *x509.CertificateRequest, life time.Duration) time.Duration {
	if !slices.Contains(req.Subject.Organization, "system:nodes") {
		return backdate
	}
	return max(backdate, min(48*time.Hour, life/100))
}

// authority signs with the cluster CA.
type authority struct {
	key    crypto.Signer
	cert   *x509.Certificate
	cross  []byte // in PEM, sent with every certificate
	maxAge time.Duration
}

// longest is how long a certificate may live: an authority is trusted until the last
// one that it signed has ended.
const longest = 365 * 24 * time.Hour

// newAuthority reads the authority's own certificate, which must belong to key, and
// those by which older authorities certify it.
func newAuthority(key crypto.Signer, certPEM []byte, maxAge time.Duration) (*authority, error) {
	pub, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok {
		return nil, errors.New("the cluster CA's key cannot be compared with its certificate")
	}
	a := &authority{key: key, maxAge: min(maxAge, longest)}
	for {
		var block *pem.Block
		if block, certPEM = pem.Decode(certPEM); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return nil, errors.New("the cluster CA's certificate is not a PEM block of type CERTIFICATE")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("read the cluster CA's certificate: %w", err)
		}
		switch {
		case !bytes.Equal(cert.RawIssuer, cert.RawSubject):
			a.cross = append(a.cross, pem.EncodeToMemory(block)...)
		case a.cert == nil && pub.Equal(cert.PublicKey):
			a.cert = cert
		}
	}
	if a.cert == nil {
		return nil, errors.New("the cluster CA's key does not belong to its certificate")
	}
	return a, nil
}

// lifetime is how long a certificate may live that asks for expirationSeconds.
// The API admits 600 s and more.
func (a *authority) lifetime(expirationSeconds *int32) time.Duration {
	if expirationSeconds == nil {
		return a.maxAge
	}
	return min(a.maxAge, max(10*time.Minute, time.Duration(*expirationSeconds)*time.Second))
}

// sign returns the certificate in PEM, and what leads to older authorities behind it.
func (a *authority) sign(req *x509.CertificateRequest, usages []certv1.KeyUsage, life time.Duration, now time.Time) ([]byte, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, fmt.Errorf("serial number: %w", err)
	}
	t := &x509.Certificate{
		SerialNumber:          serial,
		Subject:               req.Subject,
		DNSNames:              req.DNSNames,
		IPAddresses:           req.IPAddresses,
		EmailAddresses:        req.EmailAddresses,
		URIs:                  req.URIs,
		NotBefore:             now.Add(-backdateFor(req, min(life, a.cert.NotAfter.Sub(now)))).UTC(),
		NotAfter:              now.Add(life).UTC(),
		BasicConstraintsValid: true,
	}
	if t.NotAfter.After(a.cert.NotAfter) {
		t.NotAfter = a.cert.NotAfter
	}
	if !now.Before(t.NotAfter) {
		return nil, fmt.Errorf("the cluster CA expired at %s: it must be replaced", a.cert.NotAfter.Format(time.RFC3339))
	}
	for _, u := range usages {
		switch u {
		case certv1.UsageDigitalSignature:
			t.KeyUsage |= x509.KeyUsageDigitalSignature
		case certv1.UsageKeyEncipherment:
			t.KeyUsage |= x509.KeyUsageKeyEncipherment
		case certv1.UsageClientAuth:
			t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
		case certv1.UsageServerAuth:
			t.ExtKeyUsage = append(t.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, a.cert, req.PublicKey, a.key)
	if err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	return append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), a.cross...), nil
}
