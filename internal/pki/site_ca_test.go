package pki

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newKeyAndCSR(t *testing.T, generation int) (key, csr []byte) {
	t.Helper()
	key, err := NewCAKey()
	noError(t, err)
	csr, err = NewCARequest(key, "/O=Example/CN=Cluster CA", generation)
	noError(t, err)
	return key, csr
}

// servedChains installs the generations and returns the API's default and SNI certificates with their chains.
func servedChains(t *testing.T, d Dir, all ...Generation) (byDefault, bySNI []byte) {
	t.Helper()
	mustAdoptGenerations(t, d, all)
	_, err := EnsureHost(d, Host{Name: "a", ID: "a", ServiceIP: net.IPv4(10, 96, 0, 1)}, time.Now())
	noError(t, err)
	byDefault, err = os.ReadFile(d.APIServer().Cert)
	noError(t, err)
	bySNI, err = os.ReadFile(d.APIServerSNI().Cert)
	noError(t, err)
	return byDefault, bySNI
}

func assertVerifies(t *testing.T, what string, chain, roots []byte) {
	t.Helper()
	if err := errors.Join(verifyChain(chain, roots, time.Now()), verifyWithOpenSSL(t, chain, roots)); err != nil {
		t.Errorf("%s: got %v, want a valid chain", what, err)
	}
}

func TestSiteCA_ChainsAcrossRotation(t *testing.T) {
	root := testca.NewRoot(t)
	issuing := root.NewIntermediate("basicConstraints=critical,CA:TRUE,pathlen:1")
	key, csr := newKeyAndCSR(t, 1)
	first, err := FirstSiteGeneration(key, issuing.Sign(csr, testca.Subordinate), []string{"api.example.com"}, time.Now())
	noError(t, err)
	d := Dir(t.TempDir())
	byDefault, bySNI := servedChains(t, d, first)
	for _, chain := range [][]byte{byDefault, bySNI} {
		assertVerifies(t, "the site's root", chain, root.Chain)
		assertVerifies(t, "the cluster CA", chain, first.Bundle.CA.Cert)
	}

	first.NextCAKey, csr = newKeyAndCSR(t, 2)
	// Like many CAs, this one rewrites the subject.
	second, err := first.NextSiteGeneration(issuing.Sign(csr, testca.Subordinate, "-subj", "/DC=com/CN=Cluster CA-2/O=Other"), time.Now())
	noError(t, err)
	byDefault, bySNI = servedChains(t, d, second, first)
	assertVerifies(t, "the previous CA during the rotation", byDefault, first.Bundle.CA.Cert)
	assertVerifies(t, "the new CA during the rotation", byDefault, second.Bundle.CA.Cert)
	assertVerifies(t, "the site's root during the rotation", bySNI, root.Chain)
	noError(t, verifyChain(byDefault, root.Chain, time.Now()))

	ca, err := d.Authority()
	noError(t, err)
	sibling, _ := issuing.Issue("/O=system:masters/CN=admin", "extendedKeyUsage=clientAuth")
	if verifyChain(slices.Concat(sibling, byDefault), ca.TrustPEM(), time.Now()) == nil {
		t.Error("the cluster trusts another certificate of the site's CA")
	}

	byDefault, _ = servedChains(t, d, second)
	assertVerifies(t, "the site's root after the retirement", byDefault, root.Chain)

	third, err := NextGeneration([]Generation{second}, time.Now())
	noError(t, err)
	byDefault, _ = servedChains(t, d, third, second)
	assertVerifies(t, "the previous CA after leaving the site's PKI", byDefault, second.Bundle.CA.Cert)
	if b, err := ReadBundle(d); err != nil || len(b.CA.Site) > 0 {
		t.Errorf("after leaving the site's PKI: got the site's chain or the error %v, want neither", err)
	}
}

func TestSiteCA_NameConstraintsAndExpiryDoNotAffectTheCluster(t *testing.T) {
	root := testca.NewRoot(t)
	key, csr := newKeyAndCSR(t, 1)
	certs := root.Sign(csr, testca.Subordinate+"nameConstraints=critical,permitted;DNS:example.com\nextendedKeyUsage=serverAuth", "-days", "1")
	g, err := FirstSiteGeneration(key, certs, []string{"api.example.com"}, time.Now())
	noError(t, err)
	byDefault, bySNI := servedChains(t, Dir(t.TempDir()), g)
	assertVerifies(t, "the site's root", bySNI, root.Chain)
	assertVerifies(t, "the cluster CA", byDefault, g.Bundle.CA.Cert)
	noError(t, verifyChain(byDefault, g.Bundle.CA.Cert, time.Now().AddDate(0, 1, 0)))
}

func TestSiteCA_InvalidCertificates(t *testing.T) {
	root := testca.NewRoot(t)
	key, csr := newKeyAndCSR(t, 1)
	_, otherCSR := newKeyAndCSR(t, 1)
	valid := root.Sign(csr, testca.Subordinate)
	constrained := root.Sign(csr, testca.Subordinate+"nameConstraints=critical,permitted;DNS:example.com,permitted;IP:192.0.2.0/255.255.255.0")
	for want, c := range map[string]struct {
		certs []byte
		names []string
		years int
	}{
		"is for the key":          {certs: root.Sign(otherCSR, testca.Subordinate)},
		"CA:TRUE":                 {certs: root.Sign(csr, "basicConstraints=CA:FALSE")},
		"keyCertSign":             {certs: root.Sign(csr, "basicConstraints=CA:TRUE\nkeyUsage=digitalSignature")},
		"serverAuth":              {certs: root.Sign(csr, testca.Subordinate+"extendedKeyUsage=clientAuth")},
		"extension 1.2.3.4":       {certs: root.Sign(csr, testca.Subordinate+"1.2.3.4=critical,ASN1:NULL")},
		"SHA-256":                 {certs: root.Sign(csr, testca.Subordinate, "-sha1")},
		"common name of the CSR":  {certs: root.Sign(csr, testca.Subordinate, "-subj", "/CN=cluster-7")},
		"has pathlen:0":           {certs: root.NewIntermediate(testca.Subordinate).Sign(csr, testca.Subordinate)},
		"including the root":      {certs: bytes.TrimSuffix(valid, root.Chain)},
		"lacks the certificate":   {certs: slices.Concat(bytes.TrimSuffix(valid, root.Chain), testca.NewRoot(t).Chain)},
		"expired on":              {certs: valid, years: 6},
		"not valid before":        {certs: valid, years: -1},
		"needs an extra DNS name": {certs: constrained},
		"api.example.org":         {certs: constrained, names: []string{"api.example.org"}},
		"198.51.100.1":            {certs: constrained, names: []string{"198.51.100.1", "api.example.com"}},
	} {
		if _, err := FirstSiteGeneration(key, c.certs, c.names, time.Now().AddDate(c.years, 0, 0)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestReadCertFiles_Formats(t *testing.T) {
	root := testca.NewRoot(t)
	key, csr := newKeyAndCSR(t, 1)
	// The CSR requests all extensions that the certificate needs.
	chain := root.Sign(csr, "", "-copy_extensions", "copy", "-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest")
	path, own := testca.File(t, chain), bytes.TrimSuffix(chain, root.Chain)
	der := testca.OpenSSL(t, "x509", "-in", path, "-outform", "DER")
	pkcs7 := testca.OpenSSL(t, "crl2pkcs7", "-nocrl", "-certfile", path)
	crlf := bytes.ReplaceAll(chain, []byte("\n"), []byte("\r\n"))
	littleEndian := func(ascii []byte) []byte {
		text := []byte{0xff, 0xfe}
		for _, b := range ascii {
			text = append(text, b, 0)
		}
		return text
	}
	utf16 := littleEndian(crlf)
	for name, files := range map[string][][]byte{
		"root first, without a newline": {slices.Concat(bytes.TrimSpace(root.Chain), own)},
		"text before PEM, duplicates":   {testca.OpenSSL(t, "x509", "-in", path, "-text"), chain},
		"BOM and CRLF":                  {append([]byte("\xef\xbb\xbf"), crlf...)},
		"UTF-16":                        {utf16},
		"UTF-16 without a BOM":          {utf16[2:]},
		"UTF-16 appended to ASCII":      {slices.Concat(root.Chain, utf16)},
		"ASCII appended to UTF-16":      {slices.Concat(littleEndian(own), bytes.Repeat(root.Chain, 2))},
		"terminated by a zero byte":     {append(bytes.Clone(bytes.TrimSpace(chain)), 0)},
		"DER":                           {der, root.Chain},
		"base64":                        {[]byte(base64.StdEncoding.EncodeToString(der)), root.Chain},
		"PKCS #7 in PEM":                {pkcs7},
		"PKCS #7 labelled CERTIFICATE":  {bytes.ReplaceAll(pkcs7, []byte(" PKCS7"), []byte(" CERTIFICATE"))},
		"PKCS #7 in DER":                {testca.OpenSSL(t, "crl2pkcs7", "-nocrl", "-certfile", path, "-outform", "DER")},
	} {
		var paths []string
		for _, content := range files {
			paths = append(paths, testca.File(t, content))
		}
		certs, readErr := ReadCertFiles(paths)
		site, err := newSiteCertifiedKey(key, certs, time.Now())
		if err != nil || !bytes.Equal(encodeCerts(site.chain), chain) {
			t.Errorf("%s: got another chain or the errors %v and %v, want the issued chain", name, readErr, err)
		}
	}
	for want, content := range map[string][]byte{
		"private key": slices.Concat(chain, key), "is a CSR": csr, "truncated": chain[:len(chain)-100],
		"no certificate": nil, "expected X.509": []byte("<html>"), "1 MiB": make([]byte, maxCertFileSize+1),
	} {
		if _, err := ReadCertFiles([]string{testca.File(t, content)}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestNewCARequest_InvalidSubject(t *testing.T) {
	key, _ := newKeyAndCSR(t, 1)
	for _, subject := range []string{"cluster", "/CN=", "/X=y", "O=Example,CN=cluster"} {
		if _, err := NewCARequest(key, subject, 1); err == nil {
			t.Errorf("%q: got no error, want one", subject)
		}
	}
}
