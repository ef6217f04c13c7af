// Package clustertime estimates the control plane's time from the Date header of API responses. A host's clock can be
// hours off after boot and can jump, so timestamps that a node exchanges with the cluster use this common clock.
package clustertime

import (
	"net/http"
	"sync"
	"time"
)

// maxDateLag is how far a Date header may lag behind the peer's clock: it has whole seconds, and takes time to arrive.
const maxDateLag = 2 * time.Second

// Clock tracks the peers' time. It is safe for concurrent use, and the zero value is ready to use.
type Clock struct {
	mu         sync.Mutex
	peerTime   time.Time // Date of the last response
	receivedAt time.Time // local time of that response
}

// Now returns the peers' time, accurate to a second or two, or the local time before the first response. Between
// responses it advances with the monotonic clock. If the local clock agrees with the peers, Now returns its more precise
// time, so that a pod's conditions are never dated before the container events that caused them.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.peerTime.IsZero() {
		return time.Now()
	}
	local := time.Now()
	estimate := c.peerTime.Add(local.Sub(c.receivedAt))
	if lag := local.Sub(estimate); lag >= 0 && lag < maxDateLag {
		return estimate.Add(lag)
	}
	return estimate
}

// Watch wraps next in a transport that updates the clock from each response.
func (c *Clock) Watch(next http.RoundTripper) http.RoundTripper { return &dateHeaderTransport{c, next} }

type dateHeaderTransport struct {
	clock *Clock
	next  http.RoundTripper
}

func (w *dateHeaderTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := w.next.RoundTrip(r)
	if err != nil {
		return resp, err
	}
	if t, perr := http.ParseTime(resp.Header.Get("Date")); perr == nil {
		w.clock.mu.Lock()
		w.clock.peerTime, w.clock.receivedAt = t, time.Now()
		w.clock.mu.Unlock()
	}
	return resp, nil
}

// WrappedRoundTripper lets client-go reach the transport below.
func (w *dateHeaderTransport) WrappedRoundTripper() http.RoundTripper { return w.next }
