// Package bulkconn sends large request bodies with few system calls. By itself, net/http writes 32 KiB at a time and
// crypto/tls 16 KiB, and each write wakes the receiver. That costs more CPU time than encrypting the data.
package bulkconn

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
)

const writeBytes = 512 << 10

// DialFunc is the type of the dial functions of an http.Transport.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// WithLargeWrites returns a function whose connections collect a body's data before they write it. It suits bodies that
// are read from a file, but would delay an interactive stream.
func WithLargeWrites(dial DialFunc) DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return largeWriteConn{conn}, nil
	}
}

type largeWriteConn struct{ net.Conn }

// ReadFrom is what net/http calls to send a body.
func (c largeWriteConn) ReadFrom(r io.Reader) (int64, error) {
	buffer := bufio.NewWriterSize(struct{ io.Writer }{c.Conn}, writeBytes) // The struct hides the connection's own ReadFrom.
	n, err := buffer.ReadFrom(r)
	if err != nil {
		return n, err
	}
	return n, buffer.Flush()
}

// DialTLS returns a connection that sends all TLS records of a write together.
func DialTLS(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	records := &recordCollector{Conn: conn}
	client := tls.Client(records, config)
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return tlsConn{client, records}, nil
}

type tlsConn struct {
	net.Conn
	records *recordCollector
}

func (c tlsConn) Write(p []byte) (int, error) {
	c.records.collect()
	n, err := c.Conn.Write(p)
	if err := errors.Join(err, c.records.flush()); err != nil {
		return 0, err
	}
	return n, nil
}

// Close sends no alert, which would wait for a stalled write.
func (c tlsConn) Close() error { return c.records.Close() }

// recordCollector is the connection below TLS. It needs a lock because a read can answer a key update.
type recordCollector struct {
	net.Conn
	mu         sync.Mutex
	collecting bool
	pending    []byte
}

func (c *recordCollector) collect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.collecting = true
}

func (c *recordCollector) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.collecting {
		return c.Conn.Write(p)
	}
	c.pending = append(c.pending, p...)
	return len(p), nil
}

func (c *recordCollector) flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.Conn.Write(c.pending)
	c.collecting, c.pending = false, c.pending[:0]
	return err
}
