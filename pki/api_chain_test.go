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

	"github.com/tripod-cluster/tripod/internal/testca"
)

func downloadWithApt(t *testing.T, url string, roots []byte) error {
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
			pair, err := tls.LoadX509KeyPair(d.APIServer().Cert, d.APIServer().Key)
			noError(t, err)
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "content") }))
			server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
			server.StartTLS()
			defer server.Close()
			for _, g := range all {
				assertVerifies(t, fmt.Sprint("generation ", g.Number), chain, g.Bundle.CA.Cert)
				// GnuTLS does not find a CA in the middle of the chain; see docs/ca-rotation.md.
				if g.Number == 1 || g.Number == all[0].Number {
					noError(t, downloadWithApt(t, server.URL, g.Bundle.CA.Cert))
				}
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
