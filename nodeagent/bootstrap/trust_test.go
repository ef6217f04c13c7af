package bootstrap

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// newCABundle returns the signing CA and the bundle of a peer that has these CA generations.
func newCABundle(t *testing.T, all ...pki.Generation) (*pki.Authority, pki.Trust) {
	t.Helper()
	d := pki.Dir(t.TempDir())
	if _, err := d.Adopt(all, time.Now()); err != nil {
		t.Fatal(err)
	}
	ca, err := d.Authority()
	if err != nil {
		t.Fatal(err)
	}
	trust, err := d.Trust()
	if err != nil {
		t.Fatal(err)
	}
	return ca, trust
}

// setUpCARotation gives the fake cluster its first CA and returns a function that rotates it.
func setUpCARotation(t *testing.T, f *fakeAPI) (rotate func()) {
	t.Helper()
	first, err := pki.FirstGeneration(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	second, err := pki.NextGeneration([]pki.Generation{first}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	use := func(all ...pki.Generation) {
		ca, trust := newCABundle(t, all...)
		f.srv.Close()
		f.mu.Lock()
		f.ca, f.trust, f.token.CAHash = ca, &trust, trust.Issuer
		f.mu.Unlock()
		f.serve(t, time.Now())
	}
	use(first)
	return func() { use(second, first) }
}

// After a CA rotation, a node that knows only the old CA fetches and saves both, and renews its certificate with the
// new one.
func TestTrust_FollowsCARotation(t *testing.T) {
	t.Parallel()
	f := newFakeAPI(t)
	rotate := setUpCARotation(t, f)
	p := Paths{t.TempDir()}
	if err := pki.WriteFile(p.CA(), f.ca.CertPEM(), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := writePair(p.ClientCert(), f.clientPair(t, "n1", time.Now(), time.Hour)); err != nil {
		t.Fatal(err)
	}
	trust, err := OpenTrust(p, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	m, err := NewManager(ManagerConfig{Path: p.ClientCert(), Node: "n1", Issuer: trust.Issuer})
	if err != nil {
		t.Fatal(err)
	}
	refresh := func() kubernetes.Interface {
		t.Helper()
		set, err := peers.New(f.addr())
		if err != nil {
			t.Fatal(err)
		}
		k, err := kubernetes.NewForConfig(peers.NewClient(peers.ClientConfig{Set: set, Roots: trust.Roots, Certificate: m.Certificate}).Config("test"))
		if err != nil {
			t.Fatal(err)
		}
		bundle, err := AskTrust(t.Context(), k.CoreV1().RESTClient())
		if err == nil {
			err = trust.Update(bundle)
		}
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	refresh()
	if m.needsRenewal() {
		t.Error("got renewal due for a certificate from the current CA, want not due")
	}
	rotate()
	k := refresh()
	if !m.needsRenewal() {
		t.Fatal("got renewal not due for a certificate from the previous CA, want due")
	}
	if err := m.renew(context.Background(), k); err != nil {
		t.Fatal(err)
	}
	if c, err := m.Certificate(); err != nil || m.needsRenewal() || pki.IssuerGeneration(c.Leaf) != 2 {
		t.Errorf("signed by %v, due %v, %v", c.Leaf.Issuer, m.needsRenewal(), err)
	}
	if _, certs, err := p.LoadCA(); err != nil || len(certs) != 2 {
		t.Errorf("got %d saved CAs, %v, want 2", len(certs), err)
	}
	leaf, err := m.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	for want, bad := range map[string]pki.Trust{
		"no PEM certificate found":     {Issuer: pki.HashCA(f.ca.Cert)},
		"did not send its certificate": {Bundle: string(f.ca.CertPEM()), Issuer: "x"},
		"CA bundle is not a CA":        {Bundle: string(pki.EncodeCert(leaf.Leaf.Raw)), Issuer: pki.HashCA(leaf.Leaf)},
	} {
		if err := trust.Update(bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// A host that was off during a CA rotation, and whose certificate expired, rejoins with a token for the new CA.
func TestJoin_SucceedsAfterCARotation(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	rotate := setUpCARotation(t, s.api)
	s.o.Token, s.o.Server = s.api.token, s.api.addr()
	if err := s.join(t); err != nil {
		t.Fatal(err)
	}
	if err := writePair(Paths{s.o.Root}.ClientCert(), s.api.clientPair(t, "n1", time.Now().Add(-time.Minute), time.Second)); err != nil {
		t.Fatal(err)
	}
	rotate()
	s.o.Token, s.o.Server = s.api.token, s.api.addr()
	if err := s.join(t); err != nil {
		t.Fatalf("%v\n%s", err, s.out.String())
	}
	b, err := os.ReadFile(filepath.Join(s.o.Root, "ca.crt"))
	if err != nil || strings.Count(string(b), "BEGIN CERTIFICATE") != 2 {
		t.Errorf("got trusted CAs %s, %v, want 2 certificates", b, err)
	}
}
