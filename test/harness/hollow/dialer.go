package hollow

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/net/http2"
)

const (
	dialTimeout = 10 * time.Second
	// maxDials keeps handshakes from timing out only because they wait for this process.
	maxDials = 256
	// refusalCacheTime is how long one refused connection stands for those of all nodes.
	refusalCacheTime = 50 * time.Millisecond
)

// dialer opens the connections of all nodes. Real nodes do this work on their own hosts, so it must take as little as
// possible from the peers and from the measurements.
type dialer struct {
	slots     chan struct{}
	computing sync.Mutex // held by the one handshake that is not waiting for its peer
	refusedAt sync.Map   // a time.Time by address
}

func newDialer() *dialer { return &dialer{slots: make(chan struct{}, maxDials)} }

func (d *dialer) dial(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	if at, ok := d.refusedAt.Load(address); ok && time.Since(at.(time.Time)) < refusalCacheTime {
		return nil, fmt.Errorf("connect to %s: %w", address, syscall.ECONNREFUSED)
	}
	select {
	case d.slots <- struct{}{}:
		defer func() { <-d.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	tcp, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		if errors.Is(err, syscall.ECONNREFUSED) {
			d.refusedAt.Store(address, time.Now())
		}
		return nil, err
	}
	config = config.Clone()
	config.NextProtos = []string{http2.NextProtoTLS}
	config.ServerName, _, _ = net.SplitHostPort(address) // The address is valid, because the connection exists.
	raw := &handshakeConn{Conn: tcp, computing: &d.computing}
	socket := tls.Client(raw, config)
	d.computing.Lock()
	err = socket.HandshakeContext(ctx)
	d.computing.Unlock()
	if raw.computing = nil; err != nil {
		_ = tcp.Close() // A cancelled handshake has closed it already.
		return nil, err
	}
	return socket, nil
}

// handshakeConn lets other handshakes compute while it waits for data.
type handshakeConn struct {
	net.Conn
	computing *sync.Mutex // nil after the handshake
}

func (c *handshakeConn) Read(b []byte) (int, error) {
	if c.computing != nil {
		c.computing.Unlock()
		defer c.computing.Lock()
	}
	return c.Conn.Read(b)
}
