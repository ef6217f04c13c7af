//go:build cluster

package requirements

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testca"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// serveTLS serves handler on the fleet's switch, under its address and the name adapter.default.svc. It returns the
// address, and the CA bundle in base64. With clientCAs, it requires a client certificate.
func serveTLS(t *testing.T, handler http.Handler, clientCAs *x509.CertPool) (*net.TCPAddr, string) {
	t.Helper()
	address := bed.Cluster().Gateway()
	chain, key := testca.NewRoot(t).Issue("/CN=adapter", "subjectAltName=DNS:adapter.default.svc,IP:"+address)
	pair, err := tls.X509KeyPair(chain, key)
	testbed.Must(t, err)
	server := &httptest.Server{Config: &http.Server{Handler: handler}, TLS: &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: clientCAs}}
	if clientCAs != nil {
		server.TLS.ClientAuth = tls.RequireAndVerifyClientCert
	}
	server.Listener, err = bed.Cluster().Listen()
	testbed.Must(t, err)
	server.StartTLS()
	t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr), base64.StdEncoding.EncodeToString(chain)
}

func replyJSON(w http.ResponseWriter, format string, args ...any) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, format, args...) // The client reports a broken connection.
}
