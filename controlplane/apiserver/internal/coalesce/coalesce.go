// Package coalesce combines writes that a connection gets at about the same time into one system call.
//
// TLS writes each record separately, and a record is 16 KiB of a list or one watch event. These calls cost as much as
// all the other work, because each one takes its packet through the network stack and wakes the client.
package coalesce

import (
	"net"
	"os"
	"runtime"
	"sync"
	"time"
)

const (
	// maxPendingBytes is how many bytes may be buffered, besides the write in progress, before Write blocks.
	maxPendingBytes = 128 << 10
	// closeLingerTimeout is how long a client has to receive the buffered data after Close.
	closeLingerTimeout = time.Minute
)

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Listener wraps l so that its connections coalesce writes.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	// Upstream's server enables keep-alives only on a *net.TCPConn, which this wrapper hides.
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 3 * time.Minute, Interval: -1, Count: -1}) // best effort
	}
	return newConn(c), nil
}

func newConn(c net.Conn) *conn {
	g := &conn{Conn: c}
	g.changed.L = &g.mu
	return g
}

// conn has a buffer and a sending goroutine only while there is data to send. As with a kernel socket buffer, a write
// that has returned may still be lost, which a later write reports. The write deadline applies to waiting for buffer
// space.
type conn struct {
	net.Conn

	mu       sync.Mutex
	changed  sync.Cond // signals free space, an error or a new deadline
	pending  *[]byte
	sending  bool
	closed   bool
	err      error
	deadline time.Time
}

func (c *conn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.writeError(net.ErrClosed)
		case c.err != nil:
			return 0, c.err
		case !c.deadline.IsZero() && time.Until(c.deadline) <= 0:
			return 0, c.writeError(os.ErrDeadlineExceeded)
		case c.pending == nil:
			c.pending = buffers.Get().(*[]byte)
		case len(*c.pending) >= maxPendingBytes:
			c.wait()
			continue
		}
		*c.pending = append(*c.pending, p...)
		if !c.sending {
			c.sending = true
			go c.sendPendingWrites()
		}
		return len(p), nil
	}
}

func (c *conn) writeError(err error) error {
	return &net.OpError{Op: "write", Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// wait blocks until changed is signaled or the deadline passes.
func (c *conn) wait() {
	if !c.deadline.IsZero() {
		defer time.AfterFunc(time.Until(c.deadline), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.changed.Broadcast()
		}).Stop()
	}
	c.changed.Wait()
}

func (c *conn) sendPendingWrites() {
	for {
		// Let other runnable goroutines add data first. On an idle peer this returns immediately.
		runtime.Gosched()
		c.mu.Lock()
		b := c.pending
		c.pending = nil
		c.changed.Broadcast()
		c.mu.Unlock()

		_, err := c.Conn.Write(*b)
		*b = (*b)[:0]
		buffers.Put(b)

		c.mu.Lock()
		c.err = err
		done, closed := err != nil || c.pending == nil, c.closed
		if done {
			c.sending, c.pending = false, nil
			c.changed.Broadcast()
		}
		c.mu.Unlock()
		if done {
			if closed || err != nil { // close on an error too: there may be no later write to report it, so reads must fail
				c.Conn.Close()
			}
			return
		}
	}
}

// Close interrupts reads and writes immediately. Data that is already buffered is still sent.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.writeError(net.ErrClosed)
	}
	c.closed = true
	c.changed.Broadcast()
	if !c.sending {
		return c.Conn.Close()
	}
	_ = c.Conn.SetReadDeadline(time.Unix(1, 0)) // if this fails, reads fail too
	return c.Conn.SetWriteDeadline(time.Now().Add(closeLingerTimeout))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.writeError(net.ErrClosed)
	}
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	c.changed.Broadcast()
	return nil
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetWriteDeadline(t) // cannot fail
	return c.SetReadDeadline(t)
}
