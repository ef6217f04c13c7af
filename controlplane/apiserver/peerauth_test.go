package apiserver_test

import (
	"crypto/tls"
	"net/http"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/pki"
)

const peerOnlyPath = "/test/peer-only"

// peerOnlyHandler refuses with a status that the authorizer does not use.
func peerOnlyHandler(w http.ResponseWriter, r *http.Request) {
	if !apiserver.IsPeer(r) {
		w.WriteHeader(http.StatusTeapot)
	}
}

// peerOnlyStatus lets crypto/tls choose among the certificates by the CAs that the server names.
func (c *cluster) peerOnlyStatus(t *testing.T, header http.Header, certificates ...tls.Certificate) int {
	t.Helper()
	ca, err := c.dir.Authority()
	requireNoError(t, err)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: ca.Pool(), Certificates: certificates}}
	defer transport.CloseIdleConnections()
	request, err := http.NewRequestWithContext(testContext(t), http.MethodGet, "https://"+c.address+peerOnlyPath, nil)
	requireNoError(t, err)
	if header != nil {
		request.Header = header
	}
	response, err := transport.RoundTrip(request)
	requireNoError(t, err)
	defer response.Body.Close()
	return response.StatusCode
}

func loadKeyPair(t *testing.T, files pki.Files) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	requireNoError(t, err)
	return pair
}

func TestIsPeer_OnlyForCertificatesOfThePeerCA(t *testing.T) {
	c := start(t)
	const name = "system:tripod:peer:test"
	issue := func(ca *pki.Authority, err error) tls.Certificate {
		requireNoError(t, err)
		cert, key, err := ca.Issue(pki.Leaf{CommonName: name, Organizations: []string{"system:masters"}, Client: true, Server: true}, time.Now())
		requireNoError(t, err)
		pair, err := tls.X509KeyPair(cert, key)
		requireNoError(t, err)
		return pair
	}
	peer, kubelet := loadKeyPair(t, c.dir.Peer()), loadKeyPair(t, c.dir.KubeletClient())
	impersonation := http.Header{"Impersonate-User": {name}, "Impersonate-Group": {"system:masters"}}
	for what, status := range map[string]struct{ got, want int }{
		"a peer":                           {c.peerOnlyStatus(t, nil, peer, kubelet), http.StatusOK},
		"the kubelet client":               {c.peerOnlyStatus(t, nil, kubelet), http.StatusTeapot},
		"an impersonated peer":             {c.peerOnlyStatus(t, impersonation, kubelet), http.StatusTeapot},
		"a peer's name, by the cluster CA": {c.peerOnlyStatus(t, nil, issue(c.dir.Authority())), http.StatusTeapot},
		"a peer of another cluster":        {c.peerOnlyStatus(t, nil, issue(pki.NewAuthority(peer.Leaf.Issuer.CommonName, time.Now()))), http.StatusUnauthorized},
	} {
		if status.got != status.want {
			t.Errorf("%s: got %d, want %d", what, status.got, status.want)
		}
	}
}
