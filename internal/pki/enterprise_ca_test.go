package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func TestSiteCA_RootKeyRollover(t *testing.T) {
	now := time.Now()
	oldRoot, err := NewAuthority("root", now)
	noError(t, err)
	newRoot, err := NewAuthority("root", now)
	noError(t, err)
	cluster, err := NewAuthority("cluster-1", now)
	noError(t, err)
	key, err := EncodeKey(cluster.Key)
	noError(t, err)
	certify := func(issuer, subject *Authority) []byte {
		template := *subject.Cert
		template.AuthorityKeyId, template.SerialNumber = issuer.Cert.SubjectKeyId, nil
		der, err := x509.CreateCertificate(rand.Reader, &template, issuer.Cert, subject.Key.Public(), issuer.Key)
		noError(t, err)
		return EncodeCert(der)
	}
	linked := slices.Concat(certify(newRoot, cluster), certify(oldRoot, newRoot))
	for _, roots := range [][]byte{oldRoot.CertPEM(), slices.Concat(newRoot.CertPEM(), certify(newRoot, oldRoot), oldRoot.CertPEM())} {
		g, err := FirstSiteGeneration(key, slices.Concat(roots, linked), []string{"api.example.com"}, now)
		noError(t, err)
		_, chain := servedChains(t, Dir(t.TempDir()), g)
		assertVerifies(t, "the old root", chain, oldRoot.CertPEM())
		assertVerifies(t, "the new root", chain, newRoot.CertPEM())
	}
	_, err = FirstSiteGeneration(key, slices.Concat(linked, newRoot.CertPEM()), nil, now)
	noError(t, err)
	if _, err := FirstSiteGeneration(key, linked, nil, now); err == nil {
		t.Error("got no error, want one for a chain that ends with a link")
	}
}

func TestSiteCA_NonCriticalDirectoryNameConstraint(t *testing.T) {
	key, csr := newKeyAndCSR(t, 1)
	certs := testca.NewRoot(t).Sign(csr, testca.Subordinate+"nameConstraints=permitted;dirName:names\n[names]\nO=Example\n")
	if _, err := FirstSiteGeneration(key, certs, nil, time.Now()); err == nil || !strings.Contains(err.Error(), "directory names") {
		t.Errorf("got %v, want an error about directory names", err)
	}
}

func TestSiteCA_RotationKeepsKeyTypeAndDomainComponents(t *testing.T) {
	root := testca.NewRoot(t)
	issuing := root.NewIntermediate("basicConstraints=critical,CA:TRUE")
	for _, keyType := range []string{"ecdsa-p384", "rsa-2048"} {
		key, err := CAKeyForRequest(keyType, nil, nil)
		noError(t, err)
		if _, err := CAKeyForRequest("ecdsa-p256", key, nil); err == nil {
			t.Error("got no error, want one for a pending key of another type")
		}
		csr, err := NewCARequest(key, "/DC=com/DC=example/CN=CA", 1)
		noError(t, err)
		first, err := FirstSiteGeneration(key, issuing.Sign(csr, testca.Subordinate), []string{"api.example.com"}, time.Now())
		noError(t, err)
		first.NextCAKey, err = CAKeyForRequest("", nil, key)
		noError(t, err)
		csr, err = first.NextCARequest("")
		noError(t, err)
		second, err := first.NextSiteGeneration(issuing.Sign(csr, testca.Subordinate), time.Now())
		noError(t, err)
		ca, err := ParseCert(second.Bundle.CA.Cert)
		noError(t, err)
		if got, want := keyTypeOf(second.Bundle.CA.Key)+" "+FormatName(ca.Subject), keyType+" CN=CA-2,DC=example,DC=com"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		byDefault, bySNI := servedChains(t, Dir(t.TempDir()), second, first)
		assertVerifies(t, keyType, byDefault, first.Bundle.CA.Cert)
		assertVerifies(t, keyType, bySNI, root.Chain)
	}
}

func TestDecodeCerts_StreamedBundlesAndPastedChains(t *testing.T) {
	root := testca.NewRoot(t)
	chain, key := root.Issue("/CN=signer", "keyUsage=digitalSignature")
	streamed := testca.OpenSSL(t, "cms", "-sign", "-stream", "-nodetach", "-outform", "DER", "-in", testca.File(t, []byte("text")),
		"-signer", testca.File(t, chain), "-inkey", testca.File(t, key), "-certfile", testca.File(t, root.Chain))
	if streamed[1] != 0x80 {
		t.Fatalf("got the length %#x from OpenSSL, want an indefinite one", streamed[1])
	}
	// Some CAs put an ampersand into a PrintableString, although ASN.1 does not allow it.
	bundle := testca.OpenSSL(t, "crl2pkcs7", "-nocrl", "-certfile", testca.File(t, chain), "-outform", "DER")
	ampersand := bytes.Replace(bundle, []byte("\x0c\x06signer"), []byte("\x13\x06sig&er"), 1)
	if bytes.Equal(ampersand, bundle) {
		t.Fatal("got no UTF8String with the common name from OpenSSL")
	}
	for name, c := range map[string]struct {
		file []byte
		want int
	}{
		"indefinite lengths":  {streamed, 2},
		"two bundles":         {slices.Concat(streamed, streamed, []byte("\n")), 4},
		"ampersand in a name": {ampersand, 2},
		"indented":            {bytes.ReplaceAll(chain, []byte("\n"), []byte("\n    ")), 2},
		"truncated bundle":    {streamed[:len(streamed)-3], 0},
		"first dash missing":  {chain[1:], 0},
		"deepest nesting":     {slices.Concat(bytes.Repeat([]byte{0x30, 0x80}, maxCertFileSize/4), make([]byte, maxCertFileSize/2)), 0},
		"deep nesting":        {bytes.Repeat([]byte{0x30, 0x80}, 1000), 0},
	} {
		if certs, err := decodeCerts(c.file); len(certs) != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got %d certificates and %v, want %d", name, len(certs), err, c.want)
		}
	}
}
