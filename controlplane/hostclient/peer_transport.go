package hostclient

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// newPeerClient returns an HTTP client for the API ports of other peers. It reloads the certificates in dir for each connection.
// A connection fails after it has been silent for maxSilence.
func newPeerClient(dir pki.Dir, maxSilence time.Duration) *http.Client {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return dialPeer(ctx, dir, network, address, maxSilence)
	}
	return &http.Client{Transport: &http.Transport{DialTLSContext: dial, IdleConnTimeout: 10 * time.Second}}
}

// dialPeer connects to another peer's API with this peer's Raft certificate.
func dialPeer(ctx context.Context, dir pki.Dir, network, address string, maxSilence time.Duration) (net.Conn, error) {
	ca, err := dir.Authority()
	if err != nil {
		return nil, err
	}
	own, err := tls.LoadX509KeyPair(dir.Peer().Cert, dir.Peer().Key)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	raw, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	config := &tls.Config{RootCAs: ca.Pool(), ServerName: pki.ServerName, Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS12}
	c := tls.Client(idleTimeoutConn{raw, maxSilence}, config)
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return c, nil
}

// idleTimeoutConn is a connection with no overall deadline. It fails when no data has been transferred for timeout.
type idleTimeoutConn struct {
	net.Conn
	timeout time.Duration
}

// idleTimeout is longer than a slow disk needs to flush a large blob.
const idleTimeout = 2 * time.Minute

func (c idleTimeoutConn) Read(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout)) // Read reports a broken connection
	return c.Conn.Read(p)
}

func (c idleTimeoutConn) Write(p []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.timeout))
	return c.Conn.Write(p)
}
