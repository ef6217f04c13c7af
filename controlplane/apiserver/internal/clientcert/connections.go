package clientcert

import (
	"crypto/x509"
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"k8s.io/apiserver/pkg/authentication/user"
)

// Connections is a listener that knows which user's certificate each open connection has.
type Connections struct {
	net.Listener
	// open is indexed by the result of LocalAddr, the only trace of its connection that a request has. For TCP, that is a
	// pointer which no other connection shares.
	open sync.Map
}

type trackedConn struct {
	net.Conn
	owner *Connections
	user  atomic.Pointer[user.Info]
}

// Track wraps a TCP listener, which must be below TLS.
func Track(l net.Listener) *Connections { return &Connections{Listener: l} }

// Accept implements net.Listener.
func (c *Connections) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	tracked := &trackedConn{Conn: conn, owner: c}
	c.open.Store(conn.LocalAddr(), tracked)
	return tracked, nil
}

func (c *trackedConn) Close() error {
	c.owner.open.Delete(c.LocalAddr())
	return c.Conn.Close()
}

// Claim notes that the certificate of a request's connection has authenticated u. It returns that certificate the first
// time, and otherwise nil. It ignores a proxy's request on behalf of u.
func (c *Connections) Claim(r *http.Request, u user.Info) *x509.Certificate {
	found, _ := c.open.Load(r.Context().Value(http.LocalAddrContextKey))
	conn, isOpen := found.(*trackedConn)
	if !isOpen || conn.user.Load() != nil || r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !isOf(r.TLS.PeerCertificates[0], u) {
		return nil
	}
	if !conn.user.CompareAndSwap(nil, new(u)) {
		return nil
	}
	return r.TLS.PeerCertificates[0]
}

// CloseIf closes the connections whose user matches.
func (c *Connections) CloseIf(matches func(user.Info) bool) {
	for _, found := range c.open.Range {
		conn := found.(*trackedConn)
		if u := conn.user.Load(); u != nil && matches(*u) {
			_ = conn.Close() // It fails only if the connection was closed meanwhile.
		}
	}
}
