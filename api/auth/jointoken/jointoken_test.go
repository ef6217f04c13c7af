package jointoken

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

const (
	secret = "0123456789abcdef"
	word   = "tripod1.node.abcdef." + secret
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReadArgument(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	must(t, os.WriteFile(file, []byte("\ufeff"+word+"@a\r\n"), 0o600))
	for _, tc := range []struct{ args, file, stdin, host, problem string }{
		{args: word + "@a", host: "a"},
		{args: "-", stdin: "\ufeff" + word + "@a\r\n", host: "a"},
		{args: "-", stdin: "\xff\xfe" + strings.Join(strings.Split(word+"@a\r\n", ""), "\x00") + "\x00", host: "a"},
		{file: file, host: "a"},
		{file: file, args: "b", host: "b"},
		{file: "-", stdin: word, args: "b", host: "b"},
		{problem: "no join token"},
		{file: "-", problem: "empty"},
		{file: "-", stdin: word, problem: "names no host"},
		{file: "-", stdin: word + "\n" + word, problem: "more than one"},
		{file: word, problem: "not the token itself"},
		{file: file, args: word, problem: "only the address"},
	} {
		got, err := ReadArgument(strings.Fields(tc.args), tc.file, strings.NewReader(tc.stdin))
		if message := fmt.Sprint(err); tc.problem == "" && got != word+"@"+tc.host || !strings.Contains(message, tc.problem) || strings.Contains(message, secret) {
			t.Errorf("got %q, %v; want %+v", got, err, tc)
		}
	}
}

func TestParsePreshared(t *testing.T) {
	for text, valid := range map[string]bool{word: true, word + "0": false, word + "@a": false, word + "." + strings.Repeat("0", 64): false, "": false} {
		if token, err := ParsePreshared(text); (err == nil) != valid || valid && token != (pki.Token{Role: pki.RoleNode, ID: "abcdef", Secret: secret}) {
			t.Errorf("%q: got %v, %v; want valid %t", text, token, err, valid)
		}
	}
}

func TestResolve(t *testing.T) {
	ca, err := pki.NewAuthority("ca", time.Now())
	must(t, err)
	other, err := pki.NewAuthority("other", time.Now())
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "peer", Server: true, DNSNames: []string{pki.ServerName}}, time.Now())
	must(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	hash := pki.HashCA(ca.Cert)
	knowing := func(secret string, err error) DiscoveryHandler {
		return func(context.Context, string) (pki.Token, error) { return pki.Token{Secret: secret, CAHash: hash}, err }
	}
	altered := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		genuine := httptest.NewRecorder()
		knowing(secret, nil).ServeHTTP(genuine, r)
		fmt.Fprint(w, strings.Replace(genuine.Body.String(), hash, pki.HashCA(other.Cert), 1))
	})
	for name, tc := range map[string]struct {
		handler http.Handler
		trusted []*x509.Certificate
		problem string
	}{
		"valid":                       {knowing(secret, nil), nil, ""},
		"mistyped":                    {knowing("other", nil), nil, "does not know"},
		"expired, in the cluster":     {knowing("", nil), []*x509.Certificate{other.Cert, ca.Cert}, ""},
		"expired, in another cluster": {knowing("", nil), []*x509.Certificate{other.Cert}, "does not know"},
		"the peer is starting":        {knowing("", errors.New("not synced")), nil, "cannot check"},
		"the hash was altered":        {altered, nil, "did not prove"},
	} {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if request, err := httputil.DumpRequest(r, true); err != nil || strings.Contains(string(request), secret) {
				t.Errorf("%s: got %q, %v; want a request without the secret", name, request, err)
			}
			tc.handler.ServeHTTP(w, r)
		}))
		server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
		server.StartTLS()
		got, err := Resolve(t.Context(), pki.Token{ID: "abcdef", Secret: secret}, server.Listener.Addr().String(), tc.trusted)
		server.Close()
		if (got.CAHash == hash && err == nil) != (tc.problem == "") || !strings.Contains(fmt.Sprint(err), tc.problem) {
			t.Errorf("%s: got the hash %q and %v, want the problem %q", name, got.CAHash, err, tc.problem)
		}
	}
}
