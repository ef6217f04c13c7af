// Package handshake limits how many TLS handshakes compete for the CPUs.
//
// When a peer fails, all of its nodes connect to the other peers at once. Go's scheduler has no priorities, so each step
// of Raft or of the pod scheduler would wait behind thousands of key exchanges.
//
// The server's key exchange and signature lie between its read of the ClientHello and its first write. A connection holds
// a slot only from a successful read to its next call, and only until that write. It holds none while it waits for the
// client, so slow clients cannot use up the slots.
package handshake

import (
	"net"
	"runtime"
	"sync/atomic"
	"time"
)

// maxWait is how long after Accept a connection may still wait for a slot. It is well below the clients' handshake timeout.
const maxWait = 3 * time.Second

// Limit wraps l, which must be below TLS, so that at most n handshakes compute at the same time.
func Limit(l net.Listener, n int) net.Listener { return listener{l, make(chan struct{}, n)} }

type listener struct {
	net.Listener
	slots chan struct{}
}

func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, slots: l.slots, waitUntil: time.Now().Add(maxWait)}, nil
}

type conn struct {
	net.Conn
	slots     chan struct{}
	waitUntil time.Time
	hasSlot   atomic.Bool
	finished  atomic.Bool // the server has written to the connection or closed it
}

func (c *conn) Read(p []byte) (int, error) {
	if c.finished.Load() {
		return c.Conn.Read(p)
	}
	c.release()
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}
	select {
	case c.slots <- struct{}{}:
		c.hasSlot.Store(true)
		// Let the other new connections queue for a slot. Otherwise each would find one free when its turn comes, and they
		// would all remain ahead of other work in the run queue.
		runtime.Gosched()
	case <-time.After(time.Until(c.waitUntil)):
	}
	if c.finished.Load() { // It was closed meanwhile.
		c.release()
	}
	return n, nil
}

func (c *conn) Write(p []byte) (int, error) {
	c.finish()
	return c.Conn.Write(p)
}

func (c *conn) Close() error {
	c.finish()
	return c.Conn.Close()
}

func (c *conn) finish() {
	if !c.finished.Swap(true) {
		c.release()
	}
}

func (c *conn) release() {
	if c.hasSlot.Swap(false) {
		<-c.slots
	}
}
