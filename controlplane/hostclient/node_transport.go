package hostclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"syscall"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/operationsauth"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// operationsConnectTimeout covers the TCP and TLS handshakes. On other routes, only the caller's context limits them.
const operationsConnectTimeout = 5 * time.Second

// isOperationsRoute reports whether a node requires the operations certificate, which it authorizes without a quorum.
// Its other routes and its witness require the API server's kubelet client certificate.
func isOperationsRoute(route hostapi.Spec) bool {
	return route.Listener&hostapi.KubeletAPI != 0 && route.Caller == hostapi.Peers
}

// nodeTransport returns a transport for one request. It dials with ctx, so that no attempt outlives the request.
func nodeTransport(ctx context.Context, dir pki.Dir, node string, route hostapi.Spec) (http.RoundTripper, error) {
	ca, err := dir.Authority()
	if err != nil {
		return nil, err
	}
	own, err := certificateFor(route, dir, ca)
	if err != nil {
		return nil, fmt.Errorf("prepare the client certificate: %w", err)
	}
	dialer := &tls.Dialer{Config: &tls.Config{
		RootCAs: ca.Pool(), MinVersion: tls.VersionTLS12,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
		VerifyConnection:     func(state tls.ConnectionState) error { return verifyNodeName(state, node) },
	}}
	switch {
	case route.Listener == hostapi.WitnessPort:
		dialer.Config.MinVersion = tls.VersionTLS13
	case isOperationsRoute(route):
		dialer.NetDialer = &net.Dialer{Timeout: operationsConnectTimeout, Control: limitSegmentSize}
		// These routes must reach a node whose address has changed or whose clock is wrong, so VerifyConnection
		// replaces the default verification.
		dialer.Config.InsecureSkipVerify = true
		dialer.Config.VerifyConnection = func(state tls.ConnectionState) error {
			if err := operationsauth.VerifyChain(state.PeerCertificates, ca.Pool(), x509.ExtKeyUsageServerAuth); err != nil {
				return err
			}
			return verifyNodeName(state, node)
		}
	}
	return &http.Transport{DisableKeepAlives: true, DialTLSContext: func(_ context.Context, network, address string) (net.Conn, error) {
		return dialer.DialContext(ctx, network, address)
	}}, nil
}

// verifyNodeName is needed because an address can pass to another node.
func verifyNodeName(state tls.ConnectionState, node string) error {
	if name := state.PeerCertificates[0].Subject.CommonName; name != "system:node:"+node {
		return fmt.Errorf("the server is %q, not node %s", name, node)
	}
	return nil
}

// limitSegmentSize keeps the packets of both directions small, so that a node can be diagnosed across an MTU mismatch.
func limitSegmentSize(_, _ string, conn syscall.RawConn) error {
	return conn.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1024) // The default size usually works too.
	})
}

func certificateFor(route hostapi.Spec, dir pki.Dir, ca *pki.Authority) (tls.Certificate, error) {
	if !isOperationsRoute(route) {
		files := dir.KubeletClient()
		return tls.LoadX509KeyPair(files.Cert, files.Key)
	}
	// The key exists only in memory, for one request. The default lifetime lets a node with a fast clock accept it.
	cert, key, err := ca.Issue(pki.Leaf{CommonName: operationsauth.CommonName, Client: true, Server: true}, pki.Within(ca.Cert, time.Now()))
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
