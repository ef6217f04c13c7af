package csr

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"testing"
	"time"
)

func TestBackdate_IsLongOnlyForLongLivedNodeCertificates(t *testing.T) {
	for _, c := range []struct {
		group      string
		life, want time.Duration
	}{{"system:nodes", longest, 48 * time.Hour}, {"system:nodes", time.Hour, 5 * time.Minute}, {"developers", longest, 5 * time.Minute}} {
		if got := backdateFor(&x509.CertificateRequest{Subject: pkix.Name{Organization: []string{c.group}}}, c.life); got != c.want {
			t.Errorf("%s for %v: got %v, want %v", c.group, c.life, got, c.want)
		}
	}
}
