package peer

import (
	"crypto/tls"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func TestWitnessClient_AcceptsOnlyTheNamedNode(t *testing.T) {
	dir := pki.Dir(t.TempDir())
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(dir))
	ca, err := dir.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: "kube-apiserver-kubelet-client", Client: true}, time.Now())
	must(t, err)
	must(t, pki.WriteFile(dir.KubeletClient().Cert, cert, 0o600))
	must(t, pki.WriteFile(dir.KubeletClient().Key, key, 0o600))
	cert, key, err = ca.Issue(pki.Leaf{CommonName: "system:node:n2", Organizations: []string{"system:nodes"}, IPs: []net.IP{net.IPv4(127, 0, 0, 1)}, Server: true}, time.Now())
	must(t, err)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(fencing.WitnessStatus{Revoked: true})
	}))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: ca.Pool(), ClientAuth: tls.RequireAndVerifyClientCert}
	server.StartTLS()
	defer server.Close()
	for node, want := range map[string]bool{"n2": true, "n3": false} {
		got, err := WitnessClient{hostclient.New(dir).Target}.Ask(t.Context(), fencing.WitnessRef{Node: node, Address: server.Listener.Addr().String()}, fencing.RevokeRoute, fencing.LeaseRef{})
		if got.Revoked != want || (err == nil) != want {
			t.Errorf("%s: got %+v, %v; want success to be %t", node, got, err, want)
		}
	}
}
