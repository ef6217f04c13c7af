package certs

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// bulkTimeout is how long a peer may take to accept a connection or more data.
const bulkTimeout = time.Minute

// BulkTransport returns a transport for large transfers to and from one peer, and a function that closes its idle
// connections. It uses HTTP/1.1, because HTTP/2 copies each frame and passes it between goroutines on both sides.
func (m *Manager) BulkTransport(peer string) (http.RoundTripper, func(), error) {
	transport := &http.Transport{
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     bulkTimeout,
		DialTLSContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: bulkTimeout, Control: limitStall}, Config: &tls.Config{
				ServerName: peers.ServerName, MinVersion: tls.VersionTLS12, RootCAs: m.CAs.Roots(), DynamicRecordSizingDisabled: true,
				GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.Client.Certificate() },
			}}
			return dialer.DialContext(ctx, network, peer)
		},
	}
	return transport, transport.CloseIdleConnections, nil
}

// limitStall ends the connection to a peer that has lost power. The kernel would otherwise retransmit for 15 minutes.
func limitStall(_, _ string, conn syscall.RawConn) (err error) {
	controlErr := conn.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(bulkTimeout.Milliseconds()))
	})
	return errors.Join(controlErr, err)
}
