package peers

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// rejectingPeer rejects all requests until it has recovered.
type rejectingPeer struct {
	recovered atomic.Bool
	requests  atomic.Int64
}

func (p *rejectingPeer) RoundTrip(*http.Request) (*http.Response, error) {
	p.requests.Add(1)
	if p.recovered.Load() {
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
	}
	return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {"1"}}, Body: http.NoBody}, nil
}

func TestPacer_BoundsTheRetriesOfAllPods(t *testing.T) {
	for _, path := range []string{"/api/v1/namespaces/a/pods/b/status", "/api/v1/namespaces/a/serviceaccounts/b/token", "/api/v1/namespaces/a/events", "/tripod/v1/policies"} {
		synctest.Test(t, func(t *testing.T) {
			var p pacer
			var peer rejectingPeer
			send := func(path string) (*http.Response, error) {
				ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
				defer cancel()
				return p.roundTrip(&peer, httptest.NewRequestWithContext(ctx, http.MethodPut, path, nil))
			}
			var pods sync.WaitGroup
			for range 100 {
				pods.Go(func() {
					for resp, err := send(path); err != nil || resp.StatusCode != http.StatusOK; resp, err = send(path) {
						<-time.After(time.Second)
					}
				})
			}
			<-time.After(20 * time.Second)
			peer.requests.Store(0)
			<-time.After(time.Minute)
			if got := peer.requests.Load(); got == 0 || got > 13 {
				t.Errorf("%s: got %d requests in a minute, want 1 to 13", path, got)
			}
			began := time.Now()
			for other, retryAfter := range map[string]string{"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a": "", "/api/v1/namespaces/a/secrets/b": "1"} {
				if resp, err := send(other); err != nil || time.Since(began) > 0 || resp.Header.Get("Retry-After") != retryAfter {
					t.Errorf("%s: got %v, %v after %s, want Retry-After %q at once", other, resp, err, time.Since(began), retryAfter)
				}
			}
			peer.recovered.Store(true)
			if pods.Wait(); time.Since(began) > 8*time.Second {
				t.Errorf("%s: the backlog took %s after the recovery, want at most 8s", path, time.Since(began))
			}
		})
	}
}
