package hollow

import (
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// requestTimeout matches the API server's limit.
	requestTimeout = time.Minute
	// maxRetries is how often client-go repeats a request that a busy server has rejected.
	maxRetries = 10
	// maxRetryPause limits the backoff of callUntilSuccess.
	maxRetryPause = 10 * time.Second
)

// client is a node's connection to the control plane. It moves to another peer when its peer refuses to connect.
type client struct {
	servers   []string
	index     int // of the node; it spreads the nodes over the peers
	dialer    *dialer
	tls       *tls.Config
	userAgent string
	pingAfter func() time.Duration
	stats     *Stats
	writes    atomic.Pointer[nodefeed.WriteClient] // nil if the node has no feed

	mu     sync.Mutex
	conn   *conn
	server string
}

func (c *client) connect(ctx context.Context) (*conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil && c.conn.usable() {
		return c.conn, nil
	}
	var err error
	n := len(c.servers)
	step := []int{1, n - 1}[c.index/n%2] // The nodes of a failed peer move to both its neighbours.
	for attempt := range n {
		c.server = c.servers[(c.index+attempt*step)%n]
		var socket net.Conn
		if socket, err = c.dialer.dial(ctx, c.server, c.tls); err == nil {
			c.conn = newConn(socket, c.userAgent, c.pingAfter)
			return c.conn, nil
		}
	}
	return nil, err
}

func (c *client) currentServer() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.server
}

func (c *client) disconnect() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil {
		c.conn.close()
		c.conn = nil
	}
}

// failedOver reports whether the node has left its first peer.
func (c *client) failedOver() bool {
	server := c.currentServer()
	return server != "" && server != c.servers[c.index%len(c.servers)]
}

func (c *client) send(ctx context.Context, r request, to receiver) {
	if conn, err := c.connect(ctx); err != nil {
		to.onEnd(err)
	} else {
		conn.send(ctx, r, to)
	}
}

// call returns the body of a response, and records the latency of each attempt under the name kind.
func (c *client) call(ctx context.Context, kind string, r request) ([]byte, error) {
	for retries := 0; ; retries++ {
		body, err := c.attempt(ctx, kind, r)
		if !hasStatus(err, http.StatusTooManyRequests) || retries == maxRetries || !delay.Sleep(ctx, time.Second) {
			return body, err
		}
	}
}

func (c *client) attempt(ctx context.Context, kind string, r request) (body []byte, err error) {
	limited, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	began := time.Now()
	if body, err = c.roundTrip(limited, r); err != nil {
		err = fmt.Errorf("%s %s: %w", r.method, r.path, err)
	}
	if ctx.Err() == nil {
		c.stats.Record(r.method, kind, time.Since(began), err)
	}
	return body, err
}

// roundTrip prefers the node's session, as noded does.
func (c *client) roundTrip(ctx context.Context, r request) (body []byte, err error) {
	if write, ok := nodefeed.NewWrite(r.method, r.path, r.contentType, r.body); ok && c.writes.Load() != nil {
		switch result, err := c.writes.Load().Send(ctx, write); {
		case result.Status >= http.StatusMultipleChoices:
			return nil, &statusError{result.Status, result.Body}
		case err != nil || !result.Declined():
			return result.Body, err
		}
	}
	done := make(chan error, 1)
	c.send(ctx, r, receiver{onData: func(b []byte) { body = append(body, b...) }, onEnd: func(err error) { done <- err }})
	err = <-done
	return body, err
}

// callWithRetries repeats a request until it succeeds, its object is gone or exists already, or a few attempts have
// failed.
func (c *client) callWithRetries(ctx context.Context, kind string, r request) ([]byte, error) {
	for pause := 100 * time.Millisecond; ; pause *= 2 {
		body, err := c.call(ctx, kind, r)
		if err == nil || hasStatus(err, http.StatusNotFound) || hasStatus(err, http.StatusConflict) || pause > 30*time.Second || !delay.Sleep(ctx, pause) {
			return body, err
		}
	}
}

// callUntilSuccess repeats a request whatever the error is, until ctx ends. An API server that has not yet seen a pod
// answers its node with 403 or 404, and node agents keep trying for as long as the pod exists.
func (c *client) callUntilSuccess(ctx context.Context, kind string, r request) error {
	for pause := 100 * time.Millisecond; ; pause = min(2*pause, maxRetryPause) {
		_, err := c.call(ctx, kind, r)
		if err == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		c.stats.recordError(err)
		if !delay.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// reschedulePing applies a shorter ping interval to a connection that is waiting for data.
func (c *client) reschedulePing() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn != nil {
		_ = c.conn.socket.SetReadDeadline(time.Now().Add(rand.N(c.pingAfter()))) // The socket may be closed.
	}
}
