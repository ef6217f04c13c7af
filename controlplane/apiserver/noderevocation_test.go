package apiserver

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net/http"
	"testing"
	"time"

	"k8s.io/apiserver/pkg/authentication/authenticator"
	"k8s.io/apiserver/pkg/authentication/user"

	"github.com/tripod-cluster/tripod/api/auth/noderevocation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

var nodeReplacedAt = time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)

// withReplacedNode returns an authenticator that accepts every request but those of the former node "replaced".
func withReplacedNode(t testing.TB) authenticator.Request {
	local, accepted := store.New(store.Options{}), &authenticator.Response{}
	revocation := noderevocation.Revocation{Format: noderevocation.Format, IssuedBefore: nodeReplacedAt}
	if err := (records.Store{Local: local, Proposer: store.NewLocal(local)}).Write(t.Context(), map[string]any{noderevocation.Prefix + "replaced": revocation}); err != nil {
		t.Fatal(err)
	}
	return rejectRevokedNodes(authenticator.RequestFunc(func(*http.Request) (*authenticator.Response, bool, error) { return accepted, true, nil }), local)
}

// requestOfNode has a certificate for a year, which the signer backdates by two days.
func requestOfNode(name, group string, issued time.Time) *http.Request {
	subject := pkix.Name{CommonName: "system:node:" + name, Organization: []string{group}}
	certificate := &x509.Certificate{Subject: subject, NotBefore: issued.Add(-48 * time.Hour), NotAfter: issued.AddDate(1, 0, 0)}
	return &http.Request{TLS: &tls.ConnectionState{PeerCertificates: []*x509.Certificate{certificate}}}
}

func TestRejectRevokedNodes_RejectsOnlyTheReplacedHost(t *testing.T) {
	a, before, after := withReplacedNode(t), nodeReplacedAt.Add(-time.Second), nodeReplacedAt.Add(time.Second)
	for _, tc := range []struct {
		name    string
		request *http.Request
		want    error
	}{
		{"the replaced host", requestOfNode("replaced", user.NodesGroup, before), errNodeRevoked},
		{"its successor", requestOfNode("replaced", user.NodesGroup, after), nil},
		{"another node", requestOfNode("replaced-2", user.NodesGroup, before), nil},
		{"no node", requestOfNode("replaced", "staff", before), nil},
		{"a token", &http.Request{TLS: &tls.ConnectionState{}}, nil},
		{"no TLS", &http.Request{}, nil},
	} {
		if response, ok, err := a.AuthenticateRequest(tc.request); !errors.Is(err, tc.want) || ok != (tc.want == nil) || ok != (response != nil) {
			t.Errorf("%s: got %v, %t and %v, want the error %v", tc.name, response, ok, err, tc.want)
		}
	}
}

func BenchmarkRejectRevokedNodes(b *testing.B) {
	for _, name := range []string{"other", "replaced"} {
		b.Run(name, func(b *testing.B) {
			a, request := withReplacedNode(b), requestOfNode(name, user.NodesGroup, nodeReplacedAt.Add(time.Hour))
			b.ReportAllocs()
			for b.Loop() {
				if _, ok, err := a.AuthenticateRequest(request); !ok {
					b.Fatal(err)
				}
			}
		})
	}
}
