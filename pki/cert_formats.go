package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// maxCertFileSize is the size in bytes of the largest file that ReadCertFiles accepts.
const maxCertFileSize = 1 << 20

// ReadCertFiles returns the certificates in the files as PEM. A file holds X.509 certificates or a PKCS #7 bundle, encoded
// as PEM, DER or plain base64. Text may be UTF-8 or UTF-16.
func ReadCertFiles(paths []string) ([]byte, error) {
	var all []*x509.Certificate
	for _, path := range paths {
		certs, err := readCertFile(path)
		if err != nil {
			return nil, fmt.Errorf("read the certificates in %s: %w", path, err)
		}
		all = append(all, certs...)
	}
	return encodeCerts(all), nil
}

func readCertFile(path string) ([]*x509.Certificate, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxCertFileSize+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxCertFileSize {
		return nil, errors.New("the file is larger than 1 MiB: give only the certificate and its chain")
	}
	return decodeCerts(data)
}

// asciiText removes byte order marks, and the zero bytes of ASCII characters in UTF-16.
var asciiText = strings.NewReplacer("\xef\xbb\xbf", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "")

func decodeCerts(data []byte) ([]*x509.Certificate, error) {
	text := asciiText.Replace(string(data))
	if strings.Contains(text, "-----BEGIN ") {
		// Concatenating files that lack a final newline puts two markers on one line.
		return decodePEMCerts([]byte(strings.ReplaceAll(text, "-----BEGIN ", "\n-----BEGIN ")))
	}
	if der, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err == nil {
		data = der
	}
	return decodeDERCerts(data)
}

func decodePEMCerts(text []byte) ([]*x509.Certificate, error) {
	var all []*x509.Certificate
	for range bytes.Count(text, []byte("-----BEGIN ")) {
		var block *pem.Block
		switch block, text = pem.Decode(text); {
		case block == nil:
			return nil, errors.New("a PEM block is truncated or damaged: copy the file again")
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return nil, errors.New("the file contains a private key: give only certificates, because the cluster creates its own key")
		case strings.HasSuffix(block.Type, "CERTIFICATE REQUEST"):
			return nil, errors.New("the file is a CSR: give the certificate that the site CA issued for it")
		}
		// The label is not reliable: AD CS labels PKCS #7 bundles as CERTIFICATE.
		certs, err := decodeDERCerts(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, certs...)
	}
	return all, nil
}

// pkcs7Bundle is the start of a ContentInfo that holds SignedData (RFC 2315, sections 7 and 9.1).
type pkcs7Bundle struct {
	ContentType asn1.ObjectIdentifier
	SignedData  struct {
		Version          int
		DigestAlgorithms asn1.RawValue
		Content          asn1.RawValue
		Certificates     asn1.RawValue `asn1:"optional,tag:0"`
	} `asn1:"explicit,tag:0"`
}

func decodeDERCerts(der []byte) ([]*x509.Certificate, error) {
	var bundle pkcs7Bundle
	if _, err := asn1.Unmarshal(der, &bundle); err == nil {
		der = bundle.SignedData.Certificates.Bytes
	}
	certs, err := x509.ParseCertificates(der)
	if err != nil {
		return nil, fmt.Errorf("expected X.509 certificates or a PKCS #7 bundle, in PEM or DER: %w", err)
	}
	if len(certs) == 0 {
		return nil, errors.New("the file contains no certificate")
	}
	return certs, nil
}
