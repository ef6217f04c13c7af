package pki

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
)

func downloadWithApt(t *testing.T, url string, roots []byte) error {
	prerequisite.Programs(t, "/usr/lib/apt/apt-helper")
	out, err := exec.CommandContext(t.Context(), "/usr/lib/apt/apt-helper", "-o", "APT::Sandbox::User=root", "-o", "Acquire::https::Proxy=DIRECT", "-o", "Acquire::Retries=0",
		"-o", "Acquire::https::CaInfo="+testca.File(t, roots), "download-file", url+"/file", filepath.Join(t.TempDir(), "file")).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// Hosts install packages from the API's port, and join by the hash of a CA.
func TestAPIChain_AcceptedByAptAndJoin(t *testing.T) {
	root := testca.NewRoot(t)
	issuing := root.NewIntermediate("basicConstraints=critical,CA:TRUE,pathlen:1")
	key, csr := newKeyAndCSR(t, 1)
	first, err := FirstSiteGeneration(key, issuing.Sign(csr, testca.Subordinate+"nameConstraints=critical,permitted;DNS:example.com"), []string{"api.example.com"}, time.Now())
	noError(t, err)
	successor := func(g Generation) Generation {
		g.NextCAKey, csr = newKeyAndCSR(t, g.Number+1)
		next, err := g.NextSiteGeneration(issuing.Sign(csr, testca.Subordinate), time.Now())
		noError(t, err)
		return next
	}
	second := successor(first)
	third := successor(second)
	selfSigned := newCAGenerations(t, 3, time.Now().AddDate(-2, 0, 0))
	for name, all := range map[string][]Generation{
		"new cluster": {first}, "first rotation": {second, first}, "first retirement": {second},
		"second rotation": {third, second}, "second retirement": {third}, "two rotations": {third, second, first},
		"self-signed, second rotation": selfSigned[:2], "self-signed, second retirement": selfSigned[:1],
	} {
		t.Run(name, func(t *testing.T) {
			d := Dir(t.TempDir())
			chain, sni := servedChains(t, d, all...)
			if again, sniAgain := servedChains(t, d, all...); !bytes.Equal(again, chain) || !bytes.Equal(sniAgain, sni) {
				t.Error("a second check rewrote the certificates, want no change")
			}
			server := serveAPICertificate(t, d)
			for _, g := range all {
				assertVerifies(t, fmt.Sprint("generation ", g.Number), chain, g.Bundle.CA.Cert)
				noError(t, downloadWithApt(t, server.URL, g.Bundle.CA.Cert))
				var pinned []byte
				conn, err := tls.Dial("tcp", server.Listener.Addr().String(), PinnedTLS(g.ID(), func(c *x509.Certificate) { pinned = EncodeCert(c.Raw) }))
				noError(t, err)
				conn.Close()
				if !bytes.Equal(pinned, g.Bundle.CA.Cert) {
					t.Errorf("a joining host got another certificate than the CA of generation %d", g.Number)
				}
			}
			ca, err := d.Authority()
			noError(t, err)
			noError(t, downloadWithApt(t, server.URL, ca.TrustPEM()))
			if name == "second retirement" {
				noError(t, downloadWithApt(t, server.URL, root.Chain))
			}
		})
	}
}

func serveAPICertificate(t *testing.T, d Dir) *httptest.Server {
	pair, err := tls.LoadX509KeyPair(d.APIServer().Cert, d.APIServer().Key)
	noError(t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "content") }))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	server.StartTLS()
	t.Cleanup(server.Close)
	return server
}

// A host that was off during rotations has only a CA that may have been retired since.
func TestAPIChain_AptAcceptsRetiredCAs(t *testing.T) {
	all := newCAGenerations(t, 4, time.Now().AddDate(-3, 0, 0))
	otherCluster := newCAGenerations(t, 2, time.Now().AddDate(-3, 0, 0))
	for _, trusted := range []int{1, 2} {
		d := Dir(t.TempDir())
		servedChains(t, d, all[:trusted]...)
		server := serveAPICertificate(t, d)
		for _, g := range all {
			if err := downloadWithApt(t, server.URL, g.Bundle.CA.Cert); err != nil {
				t.Errorf("%d trusted generations: apt with generation %d got %v, want success", trusted, g.Number, err)
			}
		}
		if downloadWithApt(t, server.URL, otherCluster[0].Bundle.CA.Cert) == nil {
			t.Error("apt accepted the API with another cluster's CA of the same name, want an error")
		}
	}
}

func TestAPIChain_MarkersStayWithinJavaLimit(t *testing.T) {
	for _, c := range []struct{ generations, trusted int }{{6, 2}, {5, 5}, {8, 2}, {9, 1}} {
		chain, _ := servedChains(t, Dir(t.TempDir()), newCAGenerations(t, c.generations, time.Now().AddDate(1-c.generations, 0, 0))[:c.trusted]...)
		certs, err := ParseCerts(chain)
		noError(t, err)
		if len(certs) != 10 {
			t.Errorf("%+v: got %d certificates, want 10", c, len(certs))
		}
	}
}
