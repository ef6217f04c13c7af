package server

import (
	"net/http"
	"testing"
	"time"

	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestOperationsRoutes_OnlyPeersAndNoAccessReview(t *testing.T) {
	n := newNode(t)
	const path = "/operations/example"
	n.srv.mux.HandleFunc("GET "+path, func(http.ResponseWriter, *http.Request) {})
	other, err := pki.NewAuthority("other", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	peerOf := func(ca *pki.Authority, issuedIn time.Duration) *rest.Config {
		config := n.apiserver()
		leaf := pki.Leaf{CommonName: operationsauth.CommonName, Client: true, Server: true, Lifetime: time.Minute}
		if config.CertData, config.KeyData, err = ca.Issue(leaf, time.Now().Add(issuedIn)); err != nil {
			t.Fatal(err)
		}
		return config
	}
	for name, c := range map[string]struct {
		config *rest.Config
		want   int
	}{
		"a peer":                              {peerOf(n.ca, 0), 200},
		"a peer whose clock is ahead":         {peerOf(n.ca, 5*time.Hour), 200},
		"an expired certificate":              {peerOf(n.ca, -2*time.Minute), 401},
		"a peer of another cluster":           {peerOf(other, 0), 401},
		"a user of nodes/proxy":               {n.apiserver(), 401},
		"the peers' name in a signed request": {n.as(operationsauth.CommonName, n.ca), 401},
	} {
		if got, body := n.do(c.config, http.MethodGet, path); got != c.want {
			t.Errorf("%s: got %d %s, want %d", name, got, body, c.want)
		}
	}
	if got := n.client.Actions(); len(got) > 0 {
		t.Errorf("got the API requests %v, want none", got)
	}
	for _, spelling := range []string{"//operations/example", "/pods/../operations/example", "/%6fperations/example"} {
		if got, _ := n.do(n.apiserver(), http.MethodGet, spelling); got != 401 {
			t.Errorf("%s as a user of nodes/proxy: got %d, want 401", spelling, got)
		}
	}
	if got, _ := n.do(peerOf(n.ca, 0), http.MethodGet, "/pods"); got != 403 {
		t.Errorf("/pods with the operations certificate: got %d, want 403", got)
	}
}
