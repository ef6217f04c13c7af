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

	"github.com/tripod-cluster/tripod/nodeagent/peers"
	"github.com/tripod-cluster/tripod/pki"
)

// authoritiesOf makes what peers have that know these generations.
func authoritiesOf(t *testing.T, all ...pki.Generation) (*pki.Authority, pki.Trust) {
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

// rotated is a fake cluster with a first authority, and what replaces it.
func rotated(t *testing.T, f *fakeAPI) (rotate func()) {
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
		ca, trust := authoritiesOf(t, all...)
		f.srv.Close()
		f.mu.Lock()
		f.ca, f.trust, f.token.CAHash = ca, &trust, trust.Issuer
		f.mu.Unlock()
		f.serve(t, time.Now())
	}
	use(first)
	return func() { use(second, first) }
}

// The cluster replaces its authority: the node, which knows only the old one, asks,
// trusts both from then on, after a restart too, and has the new one sign its
// certificate.
func TestANodeFollowsTheClustersAuthorities(t *testing.T) {
	t.Parallel()
	f := newFakeAPI(t)
	rotate := rotated(t, f)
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
	follow := func() kubernetes.Interface {
		t.Helper()
		set, err := peers.New(f.addr())
		if err != nil {
			t.Fatal(err)
		}
		k, err := kubernetes.NewForConfig(peers.NewClient(peers.ClientConfig{Set: set, Roots: trust.Roots, Certificate: m.Certificate}).Config("test"))
		if err != nil {
			t.Fatal(err)
		}
		told, err := AskTrust(t.Context(), k.CoreV1().RESTClient())
		if err == nil {
			err = trust.Take(told)
		}
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	follow()
	if m.due() {
		t.Error("a certificate of the authority that signs is due")
	}
	rotate()
	k := follow()
	if !m.due() {
		t.Fatal("a certificate of the authority before is not due")
	}
	if err := m.renew(context.Background(), k); err != nil {
		t.Fatal(err)
	}
	if c, err := m.Certificate(); err != nil || m.due() || pki.IssuerGeneration(c.Leaf) != 2 {
		t.Errorf("signed by %v, due %v, %v", c.Leaf.Issuer, m.due(), err)
	}
	if _, certs, err := p.LoadCA(); err != nil || len(certs) != 2 {
		t.Errorf("%d authorities after a restart, %v", len(certs), err)
	}
	leaf, err := m.Certificate()
	if err != nil {
		t.Fatal(err)
	}
	for want, bad := range map[string]pki.Trust{
		"no PEM certificate found":       {Issuer: pki.HashCA(f.ca.Cert)},
		"did not send its certificate":   {Bundle: string(f.ca.CertPEM()), Issuer: "x"},
		"as an authority, which is none": {Bundle: string(pki.EncodeCert(leaf.Leaf.Raw)), Issuer: pki.HashCA(leaf.Leaf)},
	} {
		if err := trust.Take(bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

// A host that was off while the authority was replaced, until its certificate
// ended, joins again with a token of the new one.
func TestJoinAfterTheAuthorityWasReplaced(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	rotate := rotated(t, s.api)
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
		t.Errorf("the authorities that it trusts: %s, %v", b, err)
	}
}
