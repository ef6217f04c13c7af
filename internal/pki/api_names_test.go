package pki

import (
	"crypto/tls"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNormalizeAPINames(t *testing.T) {
	got, err := NormalizeAPINames([]string{" API.Example.com. ", "api.example.com", "[2001:DB8:0::1]", "::ffff:192.0.2.1", "localhost", "kubernetes"})
	if want := []string{"192.0.2.1", "2001:db8::1", "api.example.com"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for _, name := range []string{"", "*.example.com", "https://api", "api:6443", "a b", "a..b", "-a", "192.0.2.256", "192.0.2.0/24", "0.0.0.0", "fe80::1%eth0", strings.Repeat("a", 64)} {
		if _, err := NormalizeAPINames([]string{name}); err == nil {
			t.Errorf("%q: got no error, want one", name)
		}
	}
}

// The directory of an earlier release lacks the SNI certificate, or has one for a replaced key.
func TestEnsureHost_RepairsSNICertificate(t *testing.T) {
	d, h := newDir(t)
	_, err := EnsureHost(d, h, time.Now())
	noError(t, err)
	sni := d.APIServerSNI()
	stale, err := os.ReadFile(sni.Cert)
	noError(t, err)
	for _, damage := range []func() error{
		func() error { return os.Remove(sni.Cert) },
		func() error { return os.Remove(sni.Key) },
		func() error { return os.WriteFile(sni.Cert, stale, 0o644) },
	} {
		noError(t, damage())
		_, err = EnsureHost(d, h, time.Now())
		noError(t, err)
		_, err = tls.LoadX509KeyPair(sni.Cert, sni.Key)
		noError(t, err)
	}
}

func TestEnsureHost_RemovesLastAPIName(t *testing.T) {
	d, g := Dir(t.TempDir()), newCAGenerations(t, 1, time.Now())[0]
	for _, g.Bundle.APINames = range [][]string{{"api.example.com"}, nil} {
		chain, _ := servedChains(t, d, g)
		cert, err := ParseCert(chain)
		noError(t, err)
		if got, want := slices.Contains(cert.DNSNames, "api.example.com"), len(g.Bundle.APINames) > 0; got != want {
			t.Errorf("got the names %v, want the extra names %v", cert.DNSNames, g.Bundle.APINames)
		}
	}
}
