package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"
)

// Certificate summarizes a certificate for operators. Ends is its expiry time.
type Certificate struct {
	Name       string    `json:"name"` // the file name without its extension
	Ends       time.Time `json:"ends"`
	Generation int       `json:"generation"` // the CA generation that signed it
}

// Certificates lists the peer's own certificates.
func (d Dir) Certificates() ([]Certificate, error) {
	var out []Certificate
	for _, w := range (Host{}).certSpecs() {
		b, err := os.ReadFile(d.keyPairFiles(w.name).Cert)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read certificate: %w", err)
		}
		c, err := ParseCert(b)
		if err != nil {
			continue // EnsureHost reissues it
		}
		out = append(out, Certificate{Name: w.name, Ends: c.NotAfter, Generation: IssuerGeneration(c)})
	}
	return out, nil
}

// IssuerGeneration returns the generation of the CA that signed c, taken from the issuer's common name.
func IssuerGeneration(c *x509.Certificate) int {
	name := c.Issuer.CommonName
	if i := strings.LastIndexByte(name, '-'); i >= 0 {
		if n, err := strconv.Atoi(name[i+1:]); err == nil {
			return n
		}
	}
	return 1
}
