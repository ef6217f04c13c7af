package nodefeed

import (
	"context"
	"net/http"
	"sync"
)

// WriteClient sends a node's writes on its session. It is safe for concurrent use.
type WriteClient struct {
	mu      sync.Mutex
	uplink  *Uplink // nil between sessions
	lastID  uint64
	open    map[uint64]chan WriteResult
	stalled bool // a caller has given up, and no result has arrived since
}

// NewWriteClient returns a client that uses the sessions of r.
func NewWriteClient(r *Receiver) *WriteClient {
	c := &WriteClient{open: map[uint64]chan WriteResult{}}
	r.Extend(string(frameResult), c)
	return c
}

// Wrap returns a transport that uses the session where it can. Its requests must have the session's credentials.
func (c *WriteClient) Wrap(next http.RoundTripper) http.RoundTripper {
	return WriteTransport{Next: next, Send: func(r *http.Request, w Write) (WriteResult, error) { return c.Send(r.Context(), w) }}
}

// Send fails only if ctx ends. A write is also declined if there is no usable session, or if the session ends first.
// Repeating it is safe, because a renewal names a resource version and an Event has a unique name.
func (c *WriteClient) Send(ctx context.Context, w Write) (WriteResult, error) {
	c.mu.Lock()
	uplink := c.uplink
	if uplink == nil || !uplink.Accepts(byte(w.Kind)) || c.stalled || len(c.open) == maxOpenWrites {
		c.mu.Unlock()
		return WriteResult{}, nil
	}
	c.lastID++
	id, done := c.lastID, make(chan WriteResult, 1)
	c.open[id] = done
	c.mu.Unlock()

	if uplink.Send(ctx, w.frame(id)) != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.open, id)
		return WriteResult{}, ctx.Err()
	}
	select {
	case result := <-done:
		return result, nil
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		c.stalled = c.stalled || c.open[id] != nil
		return WriteResult{}, ctx.Err()
	}
}

// Opened implements NodeHandler.
func (c *WriteClient) Opened(u *Uplink) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.uplink = u
}

// Receive implements NodeHandler.
func (c *WriteClient) Receive(f Frame) error {
	result, err := parseResult(f)
	c.mu.Lock()
	defer c.mu.Unlock()
	if done := c.open[f.Value]; done != nil && err == nil {
		done <- result
		delete(c.open, f.Value)
		c.stalled = false
	}
	return err
}

// Closed implements NodeHandler.
func (c *WriteClient) Closed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, done := range c.open {
		close(done)
	}
	clear(c.open)
	c.uplink, c.stalled = nil, false
}
