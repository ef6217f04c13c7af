package pki

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

// newCAGenerations creates n CA generations one year apart, newest first.
func newCAGenerations(t *testing.T, n int, first time.Time) []Generation {
	t.Helper()
	g, err := FirstGeneration(first)
	if err != nil {
		t.Fatal(err)
	}
	all := []Generation{g}
	for i := 1; i < n; i++ {
		if g, err = NextGeneration(all, first.AddDate(i, 0, 0)); err != nil {
			t.Fatal(err)
		}
		all = append([]Generation{g}, all...)
	}
	return all
}

func mustAdoptGenerations(t *testing.T, d Dir, all []Generation) {
	t.Helper()
	if _, err := d.Adopt(all, time.Now()); err != nil {
		t.Fatal(err)
	}
}

// verifyChain verifies the first certificate of a PEM chain against the CAs in roots.
func verifyChain(chain, roots []byte, now time.Time) error {
	cs, err := ParseCerts(chain)
	if err != nil {
		return err
	}
	pool, intermediates := x509.NewCertPool(), x509.NewCertPool()
	pool.AppendCertsFromPEM(roots)
	for _, c := range cs[1:] {
		intermediates.AddCert(c)
	}
	_, err = cs[0].Verify(x509.VerifyOptions{Roots: pool, Intermediates: intermediates, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

// A client that trusts one CA generation accepts certificates from every later generation, with both Go and OpenSSL.
func TestCrossSigning_OldCATrustsNewCertificates(t *testing.T) {
	start := time.Now().AddDate(-2, 0, 0)
	all := newCAGenerations(t, 3, start)
	slices.Reverse(all) // oldest first
	for n := range all {
		d := Dir(t.TempDir())
		known := slices.Clone(all[:n+1])
		slices.Reverse(known)
		mustAdoptGenerations(t, d, known)
		for _, k := range kinds[:2] { // all kinds of CA are created by the same code
			ca, err := d.readAuthority(k.file)
			if err != nil {
				t.Fatal(err)
			}
			chain, _, err := ca.Issue(Leaf{CommonName: "x", DNSNames: []string{"x"}, Server: true, Client: true}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			for o, old := range all {
				roots := k.of(&old.Bundle).Cert
				err := verifyChain(chain, roots, time.Now())
				serr := verifyWithOpenSSL(t, chain, roots)
				if o > n { // a newer CA does not vouch for an older one
					if !errors.As(err, new(x509.UnknownAuthorityError)) || serr == nil || !strings.Contains(serr.Error(), "signed certificate in certificate chain") {
						t.Errorf("%s: a certificate of generation %d, verified with the CA of generation %d: got %v and %v, want an untrusted root", k.file, n+1, o+1, err, serr)
					}
					continue
				}
				if err != nil || serr != nil {
					t.Errorf("%s: certificate of generation %d, CA of generation %d: got %v and %v, want no errors", k.file, n+1, o+1, err, serr)
				}
			}
			if err := verifyWithOpenSSL(t, chain, ca.TrustPEM()); err != nil {
				t.Errorf("%s: generation %d, verified with all trusted CAs: %v", k.file, n+1, err)
			}
		}
	}
}

// verifyWithOpenSSL verifies a server's chain as an OpenSSL client would.
func verifyWithOpenSSL(t *testing.T, chain, roots []byte) error {
	t.Helper()
	prerequisite.Programs(t, "openssl")
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		p := filepath.Join(dir, name)
		if err := os.WriteFile(p, b, 0o600); err != nil {
			t.Fatal(err)
		}
		return p
	}
	cs, err := ParseCerts(chain)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("openssl", "verify", "-no-CApath", "-no-CAstore", "-CAfile", write("roots", roots),
		"-untrusted", write("untrusted", encodeCerts(cs[1:])), write("leaf", EncodeCert(cs[0].Raw))).CombinedOutput()
	if err != nil {
		return errors.New(string(out))
	}
	return nil
}

func TestEnsureHost_ReissuesAfterRotation(t *testing.T) {
	now := time.Now()
	all := newCAGenerations(t, 2, now.AddDate(-1, 0, 0))
	d := Dir(t.TempDir())
	mustAdoptGenerations(t, d, all[1:])
	h := Host{Name: "a", ID: "0123", Addresses: []net.IP{net.ParseIP("192.0.2.1")}, ServiceIP: net.ParseIP("10.96.0.1")}
	if made, err := EnsureHost(d, h, now); err != nil || len(made) != 6 {
		t.Fatalf("got issued %v, %v, want 6 certificates", made, err)
	}
	if changed, err := d.Adopt(all[1:], time.Now()); err != nil || changed {
		t.Fatalf("same generations again: got changed=%v, %v, want false", changed, err)
	}
	before, err := os.ReadFile(d.APIServer().Cert)
	if err != nil {
		t.Fatal(err)
	}
	if changed, err := d.Adopt(all, time.Now()); err != nil || !changed {
		t.Fatalf("got changed=%v, %v, want true", changed, err)
	}
	if made, err := EnsureHost(d, h, now); err != nil || len(made) != 6 {
		t.Fatalf("got issued %v, %v, want 6 certificates", made, err)
	}
	trust, err := os.ReadFile(d.CACert())
	if err != nil {
		t.Fatal(err)
	}
	if err := verifyChain(before, trust, now); err != nil {
		t.Errorf("a certificate of the first CA is rejected before its retirement: %v", err)
	}
	if pub, err := os.ReadFile(d.SAPub()); err != nil || strings.Count(string(pub), "BEGIN PUBLIC KEY") != 2 {
		t.Errorf("%s, %v: want the public keys of both generations", pub, err)
	}
	// After the retirement only the chains change, not the leaf certificates.
	mustAdoptGenerations(t, d, all[:1])
	after, err := os.ReadFile(d.APIServer().Cert)
	if err != nil {
		t.Fatal(err)
	}
	if made, err := EnsureHost(d, h, now); err != nil || len(made) != 6 {
		t.Fatalf("got issued %v, %v, want 6 certificates", made, err)
	}
	chained, err := os.ReadFile(d.APIServer().Cert)
	if err != nil {
		t.Fatal(err)
	}
	if x, _ := ParseCert(after); x == nil || !strings.HasPrefix(string(chained), string(EncodeCert(x.Raw))) {
		t.Error("the leaf certificate was reissued, want only a new chain")
	}
	if trust, err = os.ReadFile(d.CACert()); err != nil {
		t.Fatal(err)
	}
	if err := verifyChain(before, trust, now); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("a certificate of the retired CA: got %v, want an unknown authority", err)
	}
	// A host that missed the rotation, or an old kubeconfig, still trusts the server.
	if err := verifyChain(chained, all[1].Bundle.CA.Cert, now); err != nil {
		t.Errorf("a client with only the first CA rejects the server: %v", err)
	}
}

// The next start completes a CA change, whichever files were written before the crash.
func TestAdopt_CompletedAfterCrash(t *testing.T) {
	now := time.Now()
	all := newCAGenerations(t, 2, now.AddDate(-1, 0, 0))
	h := Host{Name: "a", ID: "0123", ServiceIP: net.ParseIP("10.96.0.1")}
	done := Dir(t.TempDir())
	mustAdoptGenerations(t, done, all)
	want := map[string]string{}
	var order []string
	for _, p := range []string{"authorities.json", "ca.key", "ca.crt", "ca-cross.crt", "peer-ca.key", "peer-ca.crt", "peer-ca-cross.crt",
		"etcd/ca.key", "etcd/ca.crt", "etcd/ca-cross.crt", "front-proxy-ca.key", "front-proxy-ca.crt", "front-proxy-ca-cross.crt", "sa.key", "sa.pub"} {
		b, err := os.ReadFile(done.file(p))
		if err != nil {
			t.Fatal(err)
		}
		want[p] = string(b)
		order = append(order, p)
	}
	for written := 1; written <= len(order); written++ {
		d := Dir(t.TempDir())
		mustAdoptGenerations(t, d, all[1:])
		if _, err := EnsureHost(d, h, now); err != nil {
			t.Fatal(err)
		}
		for _, p := range order[:written] {
			if err := WriteFile(d.file(p), []byte(want[p]), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if made, err := EnsureHost(d, h, now); err != nil || len(made) != 6 {
			t.Errorf("after %s: got issued %v, %v, want 6 certificates", order[written-1], made, err)
		}
		for p, w := range want {
			if b, err := os.ReadFile(d.file(p)); err != nil || string(b) != w {
				t.Errorf("after %s: %s has the wrong content (error: %v)", order[written-1], p, err)
			}
		}
	}
}

// Without authorities.json, the PEM files determine the generation.
func TestGenerations_FromPEMFilesOnly(t *testing.T) {
	d, _ := newDir(t)
	got, err := d.Generations()
	if err != nil || len(got) != 1 || got[0].Number != 1 || got[0].ID() == "" {
		t.Fatalf("got %v, %v, want only generation 1", got, err)
	}
	// A peer that joined after a rotation has also received only the PEM files.
	all := newCAGenerations(t, 2, time.Now().AddDate(-1, 0, 0))
	b, err := Current(all, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	joined := Dir(t.TempDir())
	if err := b.Write(joined); err != nil {
		t.Fatal(err)
	}
	got, err = joined.Generations()
	if err != nil || len(got) != 1 || got[0].Number != 2 || got[0].ID() != all[0].ID() {
		t.Fatalf("got %+v, %v, want only generation 2", got, err)
	}
	if m := MergeGenerations(got, all); len(m) != 2 || m[0].Number != 2 || m[1].Number != 1 {
		t.Fatalf("got %v, want generations 2 and 1", m)
	}
}

// A join token from before a rotation pins the hash of the old CA.
func TestJoinToken_ValidAfterRotation(t *testing.T) {
	all := newCAGenerations(t, 2, time.Now().AddDate(-1, 0, 0))
	d := Dir(t.TempDir())
	mustAdoptGenerations(t, d, all)
	if _, err := EnsureHost(d, Host{Name: "a", ID: "1", ServiceIP: net.ParseIP("10.96.0.1")}, time.Now()); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(d.APIServer().Cert, d.APIServer().Key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = c.(*tls.Conn).Handshake() // the client checks the result
			c.Close()
		}
	}()
	for _, g := range all {
		var got *x509.Certificate
		c, err := (&tls.Dialer{Config: PinnedTLS(g.ID(), func(c *x509.Certificate) { got = c })}).DialContext(context.Background(), "tcp", l.Addr().String())
		if err != nil {
			t.Errorf("generation %d: %v", g.Number, err)
			continue
		}
		c.Close()
		if string(EncodeCert(got.Raw)) != string(g.Bundle.CA.Cert) {
			t.Errorf("generation %d: found %s by %s, want the authority's own certificate", g.Number, got.Subject, got.Issuer)
		}
	}
}

// A new ServiceAccount key is published before it signs tokens.
func TestTokenKey_PublishedBeforeSigning(t *testing.T) {
	made := time.Now()
	all := newCAGenerations(t, 1, made.AddDate(-1, 0, 0))
	next, err := NextGeneration(all, made)
	if err != nil {
		t.Fatal(err)
	}
	all = append([]Generation{next}, all...)
	d := Dir(t.TempDir())
	h := Host{Name: "a", ID: "0123", ServiceIP: net.ParseIP("10.96.0.1")}
	mustAdoptGenerations(t, d, all)
	for _, c := range []struct {
		after time.Duration
		signs Generation
	}{{0, all[1]}, {time.Hour, all[1]}, {2 * time.Hour, all[0]}, {-2 * time.Hour, all[1]}} {
		if _, err := EnsureHost(d, h, made.Add(c.after)); err != nil {
			t.Fatal(err)
		}
		key, err := os.ReadFile(d.SAKey())
		if err != nil || string(key) != string(c.signs.Bundle.SAKey) {
			t.Errorf("after %v: got a different signing key, want that of generation %d (error: %v)", c.after, c.signs.Number, err)
		}
		if pub, err := os.ReadFile(d.SAPub()); err != nil || strings.Count(string(pub), "BEGIN PUBLIC KEY") != 2 {
			t.Errorf("after %v: tokens are verified by %s (%v)", c.after, pub, err)
		}
	}
}

// CAs created under a wrong clock must be valid once it is corrected. Under a fast clock the old CAs may have seemed
// expired. Under a slow clock the new CAs could expire before the old ones.
func TestNextGeneration_ValidAfterClockIsCorrected(t *testing.T) {
	now := time.Now()
	for _, years := range []int{11, 9, -1, -12} {
		all := newCAGenerations(t, 1, now)
		next, err := NextGeneration(all, now.AddDate(years, 0, 0))
		if err != nil {
			t.Fatal(err)
		}
		d := Dir(t.TempDir())
		mustAdoptGenerations(t, d, append([]Generation{next}, all...))
		if made, err := EnsureHost(d, Host{Name: "a", ID: "0123", ServiceIP: net.ParseIP("10.96.0.1")}, now); err != nil || len(made) != 6 {
			t.Errorf("%d years: got issued %v, %v, want 6 certificates", years, made, err)
			continue
		}
		for _, roots := range [][]byte{next.Bundle.CA.Cert, all[0].Bundle.CA.Cert} {
			chain, err := os.ReadFile(d.APIServer().Cert)
			if err == nil {
				err = verifyChain(chain, roots, now)
			}
			if err != nil {
				t.Errorf("%d years: %v", years, err)
			}
		}
	}
}

// A host whose hardware clock keeps local time can be hours ahead until it is corrected.
func TestNewBundle_ValidAfterFastClockIsCorrected(t *testing.T) {
	now := time.Now()
	b, err := NewBundle(now.Add(14 * time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	d := Dir(t.TempDir())
	if err := b.Write(d); err != nil {
		t.Fatal(err)
	}
	if _, err := EnsureHost(d, Host{Name: "a", ID: "0123", ServiceIP: net.ParseIP("10.96.0.1")}, now.Add(14*time.Hour)); err != nil {
		t.Fatal(err)
	}
	chain, err := os.ReadFile(d.APIServer().Cert)
	if err == nil {
		err = verifyChain(chain, b.CA.Cert, now)
	}
	if err != nil {
		t.Error(err)
	}
	if g, err := d.Generations(); err != nil || g[0].Made.Sub(now).Round(time.Hour) != 14*time.Hour {
		t.Errorf("got creation time %v, %v, want 14 hours ahead", g[0].Made, err)
	}
}

// In a new cluster no key has been published long enough, so the oldest one signs.
func TestTokenKey_NewClusterUsesOldest(t *testing.T) {
	now := time.Now()
	all := newCAGenerations(t, 1, now.Add(-time.Minute))
	next, err := NextGeneration(all, now)
	if err != nil {
		t.Fatal(err)
	}
	b, err := Current([]Generation{next, all[0]}, now)
	if err != nil || string(b.SAKey) != string(all[0].Bundle.SAKey) {
		t.Errorf("the first generation's key is not the signing key (error: %v)", err)
	}
}

func TestTrust_ListsAllGenerations(t *testing.T) {
	all := newCAGenerations(t, 2, time.Now().AddDate(-1, 0, 0))
	d := Dir(t.TempDir())
	mustAdoptGenerations(t, d, all)
	got, err := d.Trust()
	if err != nil || got.Generation != 2 || got.Issuer != all[0].ID() || got.Bundle != string(all[0].Bundle.CA.Cert)+string(all[1].Bundle.CA.Cert) {
		t.Errorf("got %+v, %v, want generation 2 as the issuer and both CAs", got, err)
	}
}

// Retired CAs are removed from bundles that other components maintain. Unrelated CAs stay.
func TestRemoveRetired_KeepsOtherCAs(t *testing.T) {
	now := time.Now()
	all := newCAGenerations(t, 3, now.AddDate(-2, 0, 0))
	foreign, err := NewAuthority("the operator's", now)
	if err != nil {
		t.Fatal(err)
	}
	pem := func(gs ...Generation) string {
		b := string(foreign.CertPEM())
		for _, g := range gs {
			b += string(g.Bundle.CA.Cert)
		}
		return b
	}
	d := Dir(t.TempDir())
	mustAdoptGenerations(t, d, all[:2])
	ca, err := d.Authority()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ what, bundle, want string }{
		{"the first CA is retired", pem(all[2], all[1], all[0]), pem(all[1], all[0])},
		{"nothing is retired", pem(all[1], all[0]), pem(all[1], all[0])},
		{"the bundle lacks the current CA", pem(all[2]), pem(all[2])},
		{"no bundle", "", ""},
	} {
		if got := string(ca.RemoveRetired([]byte(c.bundle))); got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.what, got, c.want)
		}
	}
}
