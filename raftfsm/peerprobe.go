package raftfsm

import (
	"bufio"
	"context"
	"encoding/json"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// peerProbe tells a busy peer from a failed one. It keeps an idle connection to the peer, and sends status requests on it
// while the peer is silent. The kernel of a busy peer acknowledges them although the process does not answer. The kernel
// of a killed peer closes the connection, and a host without power or network acknowledges nothing.
type peerProbe struct {
	env  *nodeEnv
	dial func(context.Context) (net.Conn, error)

	mu       sync.Mutex
	conn     net.Conn // nil while disconnected
	lastSent time.Time
	answer   peerState
	askedAt  time.Time // when the request that got this answer was sent
	// waitingSince is when the first request after the last answer was sent, or zero.
	waitingSince time.Time
}

// run keeps the connection open until ctx ends. It must exist in advance, because a busy peer completes no handshake.
func (p *peerProbe) run(ctx context.Context) {
	for {
		if conn, err := p.dial(ctx); err == nil {
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			p.setConn(conn)
			p.readAnswers(conn)
			p.setConn(nil)
			stop()
			_ = conn.Close()
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(p.env.cfg.HeartbeatTimeout):
		}
	}
}

func (p *peerProbe) setConn(conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conn, p.lastSent, p.waitingSince = conn, time.Now(), time.Time{}
}

// readAnswers returns when the connection breaks or the peer refuses a request.
func (p *peerProbe) readAnswers(conn net.Conn) {
	reader := bufio.NewReader(conn)
	for {
		var state peerState
		kind, call, body, err := readFrame(reader)
		if err != nil || kind != replyOK || json.Unmarshal(body, &state) != nil {
			return
		}
		p.mu.Lock()
		p.answer, p.askedAt, p.waitingSince = state, p.env.startTime.Add(time.Duration(call)), time.Time{}
		p.mu.Unlock()
	}
}

// mayBeBusy reports whether a peer that has been silent since the given time may only be busy. It is false if the
// connection is closed, if the peer's kernel does not acknowledge a request, or if the peer has answered since then with
// a state that working rejects. It sends the next request and does not wait, so callers poll it.
func (p *peerProbe) mayBeBusy(since time.Time, working func(peerState) bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conn == nil {
		return false
	}
	socket := p.conn.(*trackedConn).socket
	// The clock is read before the socket, so that a pause of this process is never blamed on the peer.
	waited := time.Since(p.lastSent)
	unacknowledged, err := unacknowledgedBytes(socket)
	if err == nil && unacknowledged == 0 {
		call := uint64(time.Since(p.env.startTime)) // The call number carries the time of the request.
		err = writeFrame(new(sync.Mutex), p.conn, bufio.NewWriterSize(p.conn, rpcHeader), rpcStatus, call, nil)
		p.lastSent = time.Now()
		if p.waitingSince.IsZero() {
			p.waitingSince = p.lastSent
		}
	}
	if err != nil || unacknowledged > 0 && waited >= p.env.cfg.HeartbeatTimeout/2 {
		// A new connection works as soon as the peer is back. This one would wait for TCP's retransmission backoff.
		_ = socket.Close()
		p.conn = nil
		return false
	}
	return !p.askedAt.After(since) || working(p.answer)
}

// overdue reports whether the peer's process has answered no request for the busy timeout.
func (p *peerProbe) overdue() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.waitingSince.IsZero() && time.Since(p.waitingSince) >= p.env.cfg.busyTimeout()
}

// unacknowledgedBytes returns the size of the send queue of a TCP connection.
func unacknowledgedBytes(socket net.Conn) (n int, err error) {
	raw, err := socket.(syscall.Conn).SyscallConn()
	if err != nil {
		return 0, err
	}
	if controlErr := raw.Control(func(fd uintptr) { n, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }); controlErr != nil {
		return 0, controlErr
	}
	return n, err
}
