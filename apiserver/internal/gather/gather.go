// Package gather sends what is written to a connection at about the same time with one system call.
//
// TLS writes each record by itself, which is 16 KiB of a list or one event of a watch, and the calls cost as much as all the
// rest: each takes its packet through the network stack, and wakes the client.
package gather

import (
	"net"
	"os"
	"runtime"
	"sync"
	"time"
)

const (
	// most is what waits for the network, beside what is on its way, before a writer has to wait.
	most = 128 << 10
	// linger is how long a client may take over what was written before the connection was closed.
	linger = time.Minute
)

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Listener gives the connections of l, which gather.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	// Upstream's server does this where it sees TCP.
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: 3 * time.Minute, Interval: -1, Count: -1}) // it works without
	}
	return newConn(c), nil
}

func newConn(c net.Conn) *conn {
	g := &conn{Conn: c}
	g.changed.L = &g.mu
	return g
}

// conn has a buffer, and a goroutine that sends it, only while there is something to send. As with the kernel's buffer, a
// write that has returned may yet be lost, of which a later one hears, and a deadline is for the wait for room.
type conn struct {
	net.Conn

	mu       sync.Mutex
	changed  sync.Cond // there is room, an error, or another deadline
	waiting  *[]byte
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
			return 0, c.failure(net.ErrClosed)
		case c.err != nil:
			return 0, c.err
		case !c.deadline.IsZero() && time.Until(c.deadline) <= 0:
			return 0, c.failure(os.ErrDeadlineExceeded)
		case c.waiting == nil:
			c.waiting = buffers.Get().(*[]byte)
		case len(*c.waiting) >= most:
			c.wait()
			continue
		}
		*c.waiting = append(*c.waiting, p...)
		if !c.sending {
			c.sending = true
			go c.send()
		}
		return len(p), nil
	}
}

func (c *conn) failure(err error) error {
	return &net.OpError{Op: "write", Net: c.LocalAddr().Network(), Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// wait is for a change or the deadline.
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

func (c *conn) send() {
	for {
		// Whoever else is ready to run may have more. On a peer with nothing to do this returns at once.
		runtime.Gosched()
		c.mu.Lock()
		b := c.waiting
		c.waiting = nil
		c.changed.Broadcast()
		c.mu.Unlock()

		_, err := c.Conn.Write(*b)
		*b = (*b)[:0]
		buffers.Put(b)

		c.mu.Lock()
		c.err = err
		done, closed := err != nil || c.waiting == nil, c.closed
		if done {
			c.sending, c.waiting = false, nil
			c.changed.Broadcast()
		}
		c.mu.Unlock()
		if done {
			if closed || err != nil { // a writer who is done would never hear of the error, and its reader has to
				c.Conn.Close()
			}
			return
		}
	}
}

// Close ends reads and writes at once. What was written before is still sent.
func (c *conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.failure(net.ErrClosed)
	}
	c.closed = true
	c.changed.Broadcast()
	if !c.sending {
		return c.Conn.Close()
	}
	_ = c.Conn.SetReadDeadline(time.Unix(1, 0)) // it fails only where reads do
	return c.Conn.SetWriteDeadline(time.Now().Add(linger))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.failure(net.ErrClosed)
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
	_ = c.SetWriteDeadline(t) // which does not fail
	return c.SetReadDeadline(t)
}
