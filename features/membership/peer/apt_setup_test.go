package peer

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
	"github.com/tripod-cluster/tripod/features/supply/setupsignature"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCA returns the PKI directory of a new cluster and a serving certificate for the loopback addresses.
func newCA(t *testing.T) (pki.Dir, tls.Certificate) {
	t.Helper()
	dir := pki.Dir(filepath.Join(t.TempDir(), "pki"))
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	ca, err := dir.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "peer", Server: true, IPs: []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback}}, time.Now())
	must(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	return dir, pair
}

// minimalHostEnvironment has neither curl nor wget, a proxy that refuses every request, and an apt configuration that turns
// certificate verification off.
func minimalHostEnvironment(t *testing.T) []string {
	t.Helper()
	dir := t.TempDir()
	verifier := "gpgv"
	if _, err := exec.LookPath(verifier); err != nil {
		verifier = "sqv"
	}
	prerequisite.Programs(t, verifier, "/usr/lib/apt/apt-helper")
	for _, tool := range []string{"sh", "mktemp", "rm", "mkdir", "cat", "sed", "base64", verifier} {
		path, err := exec.LookPath(tool)
		must(t, err)
		must(t, os.Symlink(path, filepath.Join(dir, tool)))
	}
	proxy := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(proxy.Close)
	config := fmt.Sprintf(`Dir::Etc::parts %q; Acquire::https::Proxy %q; Acquire::https::Verify-Peer "false";`, t.TempDir(), proxy.URL)
	must(t, os.WriteFile(dir+"/apt.conf", []byte(config), 0o644))
	return []string{"PATH=" + dir, "https_proxy=" + proxy.URL, "APT_CONFIG=" + dir + "/apt.conf"}
}

func TestAptSetupCommand_OnMinimalHost(t *testing.T) {
	cluster, cert := newCA(t)
	otherCluster, otherCert := newCA(t)
	token := pki.Token{ID: "abcdef", Secret: "0123456789abcdef"}
	signed := func(script string) string {
		script, err := setupsignature.Sign(cluster, script)
		must(t, err)
		return script
	}
	for name, tc := range map[string]struct {
		address             string
		served              pki.Dir
		cert                tls.Certificate
		script, output      string // without a script, the server rejects the token
		succeeds, getsToken bool
	}{
		"IPv4":                {"127.0.0.1", cluster, cert, signed("echo configured"), "configured", true, true},
		"IPv6":                {"0::1", cluster, cert, signed("echo configured"), "configured", true, true},
		"the script fails":    {"127.0.0.1", cluster, cert, signed("echo broken; exit 3"), "broken", false, true},
		"unsigned script":     {"127.0.0.1", cluster, cert, "true", "not signed by this cluster", false, true},
		"expired token":       {"127.0.0.1", cluster, cert, "", "401", false, true},
		"another cluster":     {"127.0.0.1", otherCluster, otherCert, "true", "Hash Sum mismatch", false, false},
		"another certificate": {"127.0.0.1", cluster, otherCert, "true", "ertificate", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			listener, err := net.Listen("tcp", net.JoinHostPort(tc.address, "0"))
			must(t, err)
			issuer := &TokenIssuer{Identity: peer.Identity{Address: tc.address}, APIPort: listener.Addr().(*net.TCPAddr).Port, PKI: cluster}
			line, err := issuer.aptSetupCommand(token)
			must(t, err)
			issuer.PKI = tc.served
			var gotToken atomic.Bool
			handler := apiport.NewRoutes(issuer.PublicRoutes(), nil).WithAnonymous(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, password, _ := r.BasicAuth()
				if gotToken.Store(password == token.Bearer()); tc.script == "" {
					w.WriteHeader(http.StatusUnauthorized)
				}
				fmt.Fprint(w, tc.script)
			}))
			server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}, TLS: &tls.Config{Certificates: []tls.Certificate{tc.cert}}}
			server.StartTLS()
			defer server.Close()

			tmp := t.TempDir()
			cmd := exec.CommandContext(t.Context(), "sh", "-c", line)
			cmd.Env = append(minimalHostEnvironment(t), "TMPDIR="+tmp)
			out, err := cmd.CombinedOutput()
			if (err == nil) != tc.succeeds || !strings.Contains(string(out), tc.output) || strings.Contains(string(out), token.Secret) {
				t.Errorf("got %v and the output %q; want success %t, %q and no secret", err, out, tc.succeeds, tc.output)
			}
			if gotToken.Load() != tc.getsToken {
				t.Errorf("the server got the token: %t, want %t", gotToken.Load(), tc.getsToken)
			}
			if left, _ := os.ReadDir(tmp); len(left) > 0 {
				t.Errorf("got the temporary files %v, want none", left)
			}
		})
	}
}
