package peers

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"
)

// The pause between the requests of a class doubles with each sign of overload, and ends with any other response.
const minPause, maxPause = 100 * time.Millisecond, 5 * time.Second

// pacer limits the rate of a node's requests while the peers reject them or answer too late. Callers retry for each pod
// separately, and client-go repeats each rejected request ten times, so their own backoff does not bound the total.
type pacer struct {
	mu      sync.Mutex
	classes map[string]*requestClass
}

// className groups the requests that a peer treats alike, so that rejected Events do not delay pod statuses. It returns
// "" for requests whose callers pace themselves, such as heartbeats and informers.
func className(r *http.Request) string {
	switch parts := strings.Split(r.URL.Path, "/"); {
	case len(parts) > 3 && parts[1] == "tripod": // /tripod/v1/ROUTE
		return r.Method + " /" + parts[3]
	case len(parts) > 5 && parts[1] == "api" && parts[3] == "namespaces": // /api/v1/namespaces/NAME/RESOURCE
		return r.Method + " " + parts[5]
	}
	return ""
}

func (p *pacer) class(name string) *requestClass {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.classes == nil {
		p.classes = map[string]*requestClass{}
	}
	if p.classes[name] == nil {
		p.classes[name] = &requestClass{head: make(chan struct{}, 1), recovered: make(chan struct{})}
	}
	return p.classes[name]
}

// reset ends the pauses of all classes.
func (p *pacer) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, class := range p.classes {
		class.reset()
	}
}

func (p *pacer) roundTrip(next http.RoundTripper, r *http.Request) (*http.Response, error) {
	name := className(r)
	if name == "" {
		resp, err := next.RoundTrip(withStartTime(r))
		if err == nil && r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/leases/") {
			resp.Header.Del("Retry-After") // Otherwise client-go would repeat the renewal every second.
		}
		return resp, err
	}
	class := p.class(name)
	pause, err := class.wait(r.Context())
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // A RoundTripper must close it.
		}
		return nil, fmt.Errorf("the request was not sent, because the API peers are overloaded or unavailable: %w", err)
	}
	resp, err := next.RoundTrip(withStartTime(r))
	switch {
	case err != nil:
		if errors.Is(r.Context().Err(), context.DeadlineExceeded) {
			class.slowDown(pause)
		}
	case resp.StatusCode == http.StatusTooManyRequests, resp.StatusCode == http.StatusServiceUnavailable, resp.StatusCode == http.StatusGatewayTimeout:
		class.slowDown(pause)
	default:
		class.reset()
	}
	return resp, err
}

type requestClass struct {
	head chan struct{} // held by the request that starts next; the others queue for it in order

	mu        sync.Mutex
	pause     time.Duration
	lastStart time.Time
	recovered chan struct{} // closed when the pause ends
}

// wait returns when a request may start, with the pause that applied to it.
func (c *requestClass) wait(ctx context.Context) (time.Duration, error) {
	c.mu.Lock()
	paced := c.pause > 0
	c.mu.Unlock()
	if !paced {
		return 0, nil
	}
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case c.head <- struct{}{}:
		defer func() { <-c.head }()
	}
	c.mu.Lock()
	delay, recovered := wait.Jitter(c.pause, 0.2)-time.Since(c.lastStart), c.recovered
	c.mu.Unlock()
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-recovered:
	case <-time.After(delay):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastStart = time.Now()
	return c.pause, nil
}

// slowDown doubles the pause that applied to a failed request, so requests that fail together count once.
func (c *requestClass) slowDown(applied time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pause = min(max(c.pause, 2*applied, minPause), maxPause)
}

func (c *requestClass) reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pause > 0 {
		close(c.recovered)
		c.pause, c.recovered = 0, make(chan struct{})
	}
}
