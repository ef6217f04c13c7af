package peers

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

const (
	readyPath = "/readyz"
	// probeIdleTimeout is longer than any pause between probes during an overload.
	probeIdleTimeout = 2 * time.Minute
	// slowHandshakePause is how long a peer gets no new probe connection after a handshake that outlasted its probe.
	slowHandshakePause = time.Minute
)

var errProbeTimeout = errors.New("/readyz did not answer in time")

// newProbeLimiter allows enough probes in a row for one failover, and then fewer than the periodic check sends.
func newProbeLimiter() *rate.Limiter { return rate.NewLimiter(rate.Every(30*time.Second), 8) }

// probe requests a readiness path.
func probe(ctx context.Context, transport http.RoundTripper, path string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+ServerName+path, nil)
	if err != nil {
		return err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		if ctx.Err() != nil {
			return errProbeTimeout
		}
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	if bytes.Contains(body, []byte(failedLeaderCheck)) {
		return errNoLeader
	}
	if resp.StatusCode != http.StatusOK {
		return errors.New("/readyz returned " + resp.Status)
	}
	return nil
}

// prober keeps one connection to each peer that was probed recently. A handshake continues after its probe has timed
// out, so a slow peer computes only one.
type prober struct {
	handshake func(context.Context, net.Conn) (net.Conn, error)

	mu         sync.Mutex
	transports map[string]*http.Transport
	idle       *time.Timer
}

// transport returns a transport that connects only to the given peer.
func (p *prober) transport(peer string) *http.Transport {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.transports == nil {
		p.transports, p.idle = map[string]*http.Transport{}, time.AfterFunc(probeIdleTimeout, p.close)
	}
	p.idle.Reset(probeIdleTimeout)
	if p.transports[peer] == nil {
		dialer := &probeDialer{peer: peer, handshake: p.handshake}
		p.transports[peer] = &http.Transport{ForceAttemptHTTP2: true, MaxConnsPerHost: 1, DialTLSContext: dialer.dial}
	}
	return p.transports[peer]
}

// close closes the connections on which no probe is running.
func (p *prober) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.transports {
		t.CloseIdleConnections()
	}
}

type probeDialer struct {
	peer      string
	handshake func(context.Context, net.Conn) (net.Conn, error)
	slowAt    atomic.Pointer[time.Time]
}

func (d *probeDialer) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	if at := d.slowAt.Load(); at != nil && time.Since(*at) < slowHandshakePause {
		return nil, errProbeTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	raw, err := dialTCP(ctx, d.peer)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	conn, err := d.handshake(ctx, raw)
	if time.Since(began) > probeTimeout {
		d.slowAt.Store(new(time.Now()))
	}
	if err != nil {
		_ = raw.Close() // The handshake's error is the cause.
		return nil, err
	}
	return conn, nil
}
