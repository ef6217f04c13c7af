package heartbeats

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fakePeer serves requests in memory, after a delay.
type fakePeer struct {
	handler  http.Handler
	delay    time.Duration
	requests atomic.Int64
}

func (p *fakePeer) RoundTrip(r *http.Request) (*http.Response, error) {
	p.requests.Add(1)
	select {
	case <-r.Context().Done():
		return nil, r.Context().Err()
	case <-time.After(p.delay):
	}
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	return w.Result(), nil
}

func runningRecorder(ctx context.Context) *Recorder {
	r := NewRecorder()
	go r.Run(ctx)
	return r
}

func newCollector(ctx context.Context, other *fakePeer) *Collector {
	return &Collector{Local: runningRecorder(ctx), Client: &http.Client{Transport: other}, OtherPeers: func() []string { return []string{"https://peer.invalid"} }}
}

func TestCollector_CombinesAllPeersWithOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		remote, start := runningRecorder(t.Context()), time.Now()
		other := &fakePeer{handler: remote.Routes()[0]}
		c := newCollector(t.Context(), other)
		c.Local.Record("local")
		c.Local.Record("moved")
		<-time.After(time.Minute)
		remote.Record("moved")
		<-time.After(time.Minute)
		for range 100 {
			c.Refresh(t.Context())
		}
		for node, want := range map[string]time.Time{"local": start, "moved": start.Add(time.Minute), "unknown": {}} {
			if got := c.LastHeartbeat(node); !got.Equal(want) {
				t.Errorf("%s: got a heartbeat at %v, want %v", node, got, want)
			}
		}
		if got := other.requests.Load(); got != 1 {
			t.Errorf("got %d requests, want 1", got)
		}
	})
}

func TestRefresh_ReportsImpairedPeers(t *testing.T) {
	for name, tc := range map[string]struct {
		change         func(*Collector, *fakePeer)
		atFirst, later bool
	}{
		"healthy":          {func(*Collector, *fakePeer) {}, false, false},
		"stalled leader":   {func(c *Collector, _ *fakePeer) { c.Local = NewRecorder() }, true, true},
		"stalled follower": {func(_ *Collector, p *fakePeer) { p.handler = NewRecorder().Routes()[0] }, true, true},
		"slow follower":    {func(_ *Collector, p *fakePeer) { p.delay = 10 * time.Second }, true, true},
		"error response":   {func(_ *Collector, p *fakePeer) { p.handler = http.NotFoundHandler() }, true, true},
		"dead follower":    {func(_ *Collector, p *fakePeer) { p.delay = time.Hour }, true, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			other := &fakePeer{handler: runningRecorder(t.Context()).Routes()[0]}
			c := newCollector(t.Context(), other)
			tc.change(c, other)
			for range 2 { // After a long pause, a failure is a new outage.
				<-time.After(5 * time.Minute)
				for i, want := range []bool{tc.atFirst, tc.atFirst, tc.later, tc.later} {
					if got := time.Since(c.Refresh(t.Context())) < 40*time.Second; got != want {
						t.Errorf("%s, check %d: got impaired=%v, want %v", name, i, got, want)
					}
					<-time.After(fetchTimeout + time.Second)
				}
			}
		})
	}
}
