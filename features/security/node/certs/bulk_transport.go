package certs

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"k8s.io/client-go/util/connrotation"

	"github.com/tripod-cluster/tripod/internal/bulkconn"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

const bulkProbeInterval = 5 * time.Second

// BulkTransport returns a transport for large transfers to and from one peer, and a function that closes it. It uses
// HTTP/1.1, because HTTP/2 copies each frame and passes it between goroutines on both sides.
func (m *Manager) BulkTransport(peer string) (http.RoundTripper, func(), error) {
	transport, closeTransport := newBulkTransport(func(ctx context.Context) (net.Conn, error) {
		return bulkconn.DialTLS(ctx, peer, &tls.Config{
			ServerName: peers.ServerName, MinVersion: tls.VersionTLS12, RootCAs: m.CAs.Roots(), DynamicRecordSizingDisabled: true,
			GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.Client.Certificate() },
		})
	})
	return transport, closeTransport, nil
}

// newBulkTransport ends all transfers when the peer has completed no handshake for peers.PingTimeout. HTTP/1.1 has no
// PING, and a timeout on the transfer cannot distinguish a slow backup destination from a peer that hangs.
func newBulkTransport(dialTLS func(context.Context) (net.Conn, error)) (http.RoundTripper, func()) {
	dialer := connrotation.NewDialer(func(ctx context.Context, _, _ string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, peers.PingTimeout)
		defer cancel()
		return dialTLS(ctx)
	})
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer dialer.CloseAll()
		for answered := time.Now(); delay.Sleep(ctx, bulkProbeInterval); {
			if conn, err := dialer.DialContext(ctx, "", ""); err == nil {
				answered = time.Now()
				_ = conn.Close()
			} else if time.Since(answered) >= peers.PingTimeout {
				dialer.CloseAll()
			}
		}
	}()
	return &http.Transport{MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute, DialTLSContext: bulkconn.WithLargeWrites(dialer.DialContext)}, cancel
}
