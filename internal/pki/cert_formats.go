package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	ber "github.com/go-asn1-ber/asn1-ber"

	"github.com/tripod-cluster/tripod/internal/host/textfile"
)

// maxCertFileSize is the size in bytes of the largest file that ReadCertFiles accepts.
const maxCertFileSize = 1 << 20

func init() {
	ber.MaxNestingDepth = 32 // The decoder keeps a copy of the content for each level.
}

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

// asciiText removes byte order marks, and the zero bytes of ASCII characters in UTF-16. A decoder would lose certificates,
// because a chain that was joined from several files can have both encodings.
var asciiText = strings.NewReplacer("\xef\xbb\xbf", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "")

func decodeCerts(data []byte) ([]*x509.Certificate, error) {
	text := asciiText.Replace(string(data))
	if strings.Contains(text, "-----BEGIN") {
		return decodePEMCerts([]byte(text))
	}
	if der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(text), "")); err == nil {
		data = der
	}
	return decodeDERCerts(data)
}

func decodePEMCerts(text []byte) ([]*x509.Certificate, error) {
	blocks, err := textfile.PEMBlocks(text)
	if err != nil {
		return nil, err
	}
	var all []*x509.Certificate
	for _, block := range blocks {
		switch {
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
	certs, err := x509.ParseCertificates(unwrapBundles(der))
	if err != nil {
		return nil, fmt.Errorf("expected X.509 certificates or a PKCS #7 bundle, in PEM or DER: %w", err)
	}
	if len(certs) == 0 {
		return nil, errors.New("the file contains no certificate")
	}
	return certs, nil
}

// unwrapBundles replaces each PKCS #7 bundle in a series of ASN.1 values with its certificates. It keeps everything else
// except trailing padding, for the certificate parser to accept or reject.
func unwrapBundles(data []byte) (certs []byte) {
	for len(bytes.TrimLeft(data, "\x00 \t\r\n")) > 0 {
		content, rest, err := cutBundle(data)
		if err != nil {
			var value asn1.RawValue
			if rest, err = asn1.Unmarshal(data, &value); err != nil {
				return append(certs, data...)
			}
			content = value.FullBytes
		}
		certs, data = append(certs, content...), rest
	}
	return certs
}

// cutBundle returns the certificates of the PKCS #7 bundle at the start of data, and the bytes after it. DER is tried
// first, because the BER decoder rejects some names that crypto/x509 accepts.
func cutBundle(data []byte) (certs, rest []byte, err error) {
	var bundle pkcs7Bundle
	if rest, err := asn1.Unmarshal(data, &bundle); err == nil {
		return bundle.SignedData.Certificates.Bytes, rest, nil
	}
	unread := bytes.NewBuffer(data)
	value, err := ber.ReadPacket(unread)
	if err != nil {
		return nil, nil, err
	}
	if _, err := asn1.Unmarshal(value.Bytes(), &bundle); err != nil { // Bytes encodes the value with definite lengths.
		return nil, nil, err
	}
	return bundle.SignedData.Certificates.Bytes, unread.Bytes(), nil
}
