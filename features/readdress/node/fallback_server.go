package node

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/features/readdress/addressmap"
)

// NewFallbackServer returns a server that offers only the address update, and only to peers. It stands in for a kubelet
// API that is configured to listen on an address that the host has lost.
func NewFallbackServer(update http.Handler, certificate func() (*tls.Certificate, error), clusterCAs func() *x509.CertPool) *http.Server {
	return &http.Server{
		ReadTimeout: 30 * time.Second,
		TLSConfig: &tls.Config{
			MinVersion:     tls.VersionTLS13,
			ClientAuth:     tls.RequireAnyClientCert,
			GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate() },
		},
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case !operationsauth.IsPeer(r.TLS.PeerCertificates, clusterCAs()):
				http.Error(w, "Unauthorized", http.StatusUnauthorized)
			case r.Method == http.MethodPost && r.URL.Path == addressmap.NodeRoute.Path:
				update.ServeHTTP(w, r)
			default:
				http.Error(w, "this node has lost the address in its noded.yaml: see `controld readdress --help`", http.StatusServiceUnavailable)
			}
		}),
	}
}
