package peers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// dialTimeout bounds one peer's TCP handshake; on one network it takes
	// under a millisecond, or never ends.
	dialTimeout = 2 * time.Second
	// handshakeTimeout bounds one peer's TLS handshake: a busy peer is slow, and
	// where there are others they are tried beside it long before.
	handshakeTimeout = 30 * time.Second
	// nextDialAfter is how long a silent peer delays the attempt at the next.
	nextDialAfter = 500 * time.Millisecond
	// firstHandshakeWait replaces nextDialAfter once the peer's kernel has accepted the connection. If a second handshake
	// is slow too, the peers are probably overloaded, and a third one starts only after laterHandshakeWait.
	firstHandshakeWait = 2 * time.Second
	laterHandshakeWait = 15 * time.Second
	// userTimeout is how long written bytes, pings among them, may stay without
	// an acknowledgement before the kernel gives the connection up. Kernels
	// acknowledge however busy the process behind them is, so this tells a cut
	// cable from a slow peer.
	userTimeout = 3 * time.Second
)

// conn is a connection to a peer that the Set can close when it leaves the peer.
type conn struct {
	net.Conn
	set  *Set
	peer string
	up   bool // its handshake succeeded: requests may use it; under the Set's lock

	opened   time.Time
	lastRead atomic.Int64 // a time.Duration since opened
}

func (c *conn) Close() error {
	c.set.mu.Lock()
	delete(c.set.conns, c)
	c.set.mu.Unlock()
	return c.Conn.Close()
}

// DialContext connects to a peer. The address asked for is ignored: every
// request to the cluster goes to whichever peer answers. The current peer is
// tried first; when it refuses, or is silent for half a second, the next is
// tried beside it, and the first to answer becomes the current one.
func (s *Set) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	return s.dial(ctx, func(_ context.Context, c net.Conn) (net.Conn, error) { return c, nil })
}

// dial is DialContext for connections that have answered only once shake, a
// handshake over them, has succeeded.
func (s *Set) dial(ctx context.Context, shake func(context.Context, net.Conn) (net.Conn, error)) (net.Conn, error) {
	list := s.Candidates()
	if len(list) == 0 {
		return nil, ErrNone
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout+handshakeTimeout+time.Duration(len(list))*nextDialAfter)
	defer cancel()

	type result struct {
		c    net.Conn
		raw  *conn // below c
		peer string
		err  error
	}
	results := make(chan result, len(list)) // room for all: no dialler is left blocked
	connected := make(chan time.Duration, len(list))
	gate := newHandshakeGate()
	started, finished := 0, 0
	start := func() {
		peer := list[started]
		started++
		go func() {
			c, raw, err := s.attempt(ctx, peer, func(ctx context.Context, c net.Conn) (net.Conn, error) {
				return gate.run(ctx, func(exclusive time.Duration) (net.Conn, error) {
					connected <- exclusive
					return shake(ctx, c)
				})
			})
			results <- result{c, raw, peer, err}
		}()
	}
	start()
	timer := time.NewTimer(nextDialAfter)
	defer timer.Stop()
	var errs []error
	for {
		select {
		case r := <-results:
			finished++
			if r.err == nil {
				if left := started - finished; left > 0 {
					go func() {
						for range left {
							if o := <-results; o.c != nil {
								o.c.Close()
							}
						}
					}()
				}
				s.mu.Lock()
				if s.current != "" && s.current != r.peer {
					s.failedOverAt = time.Now()
				}
				// These change together. Otherwise a check would find two peers in use, and open a connection to probe each.
				s.current, r.raw.up = r.peer, true
				if s.bad == r.peer {
					s.bad = ""
				}
				s.mu.Unlock()
				return r.c, nil
			}
			errs = append(errs, r.err)
			for len(connected) > 0 { // A failed handshake must not delay the next connection.
				<-connected
			}
			if started < len(list) {
				start()
				timer.Reset(nextDialAfter)
			} else if finished == started {
				return nil, fmt.Errorf("no API peer answers (%d tried): %w", len(list), errors.Join(errs...))
			}
		case exclusive := <-connected:
			timer.Reset(exclusive)
		case <-timer.C:
			if started < len(list) {
				start()
				timer.Reset(nextDialAfter)
			}
		}
	}
}

// failoverSettleTime is how long the remaining peers may be busy with an election and with the nodes of the lost peer.
const failoverSettleTime = 10 * time.Second

// settling reports whether this node has just lost its peer. It compares no peers then: all of them look slow or not
// ready, and each comparison would cost them another handshake.
func (s *Set) settling() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.failedOverAt) < failoverSettleTime
}

// attempt connects to one peer.
func (s *Set) attempt(ctx context.Context, peer string, shake func(context.Context, net.Conn) (net.Conn, error)) (net.Conn, *conn, error) {
	raw, err := dialTCP(ctx, peer)
	if err != nil {
		return nil, nil, err
	}
	c := s.track(raw, peer)
	hctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	up, err := shake(hctx, c)
	if err != nil {
		c.Close()
		return nil, nil, fmt.Errorf("peer %s: %w", peer, err)
	}
	return up, c, nil
}

// dialTCP opens a connection that the kernel closes within seconds if the peer's host disappears.
func dialTCP(ctx context.Context, peer string) (net.Conn, error) {
	d := net.Dialer{Timeout: dialTimeout, KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 2 * time.Second, Count: 3}}
	c, err := d.DialContext(ctx, "tcp", peer)
	if tc, ok := c.(*net.TCPConn); ok {
		if raw, err := tc.SyscallConn(); err == nil {
			// Without it a dead peer holds a connection for as long as the
			// kernel retransmits; failing to set it only costs that time.
			_ = raw.Control(func(fd uintptr) {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(userTimeout.Milliseconds()))
			})
		}
	}
	return c, err
}

// track makes a connection one that the Set can close.
func (s *Set) track(c net.Conn, peer string) *conn {
	pc := &conn{Conn: c, set: s, peer: peer, opened: time.Now()}
	s.mu.Lock()
	s.conns[pc] = struct{}{}
	s.mu.Unlock()
	return pc
}

// InUse lists the peers that requests may go to without a new connection. The
// current one is the first, and most often the only one; where a handshake ended
// after the next one's, there are more.
func (s *Set) InUse() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []string
	if s.current != "" {
		out = append(out, s.current)
	}
	for c := range s.conns {
		if c.up && !slices.Contains(out, c.peer) {
			out = append(out, c.peer)
		}
	}
	return out
}

// Leave gives up peer: it goes to the end of the order and every connection to
// it is closed. Requests under way fail and are tried again by their callers,
// elsewhere.
func (s *Set) Leave(peer string) {
	s.mu.Lock()
	s.bad = peer
	if s.current == peer {
		s.current = ""
	}
	var closing []*conn
	for c := range s.conns {
		switch {
		case c.peer == peer:
			closing = append(closing, c)
		case c.up && s.current == "":
			s.current = c.peer // nothing may be dialled for as long as this connection lives
		}
	}
	s.mu.Unlock()
	for _, c := range closing {
		c.Close()
	}
}

// CloseConnections closes every connection, so that the next request makes a new
// handshake: after the client certificate was replaced.
func (s *Set) CloseConnections() {
	s.mu.Lock()
	closing := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		closing = append(closing, c)
	}
	s.mu.Unlock()
	for _, c := range closing {
		c.Close()
	}
}
