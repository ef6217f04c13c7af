package fairness

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottleNodes_SlowsNewPodsOnlyWhileItRejectsWritesForPods(t *testing.T) {
	const (
		status   = "PATCH /api/v1/namespaces/a/pods/b/status"
		token    = "POST /api/v1/namespaces/a/serviceaccounts/b/token"
		event    = "POST /api/v1/namespaces/a/events"
		creation = "POST /api/v1/namespaces/a/pods"
		binding  = "POST /api/v1/namespaces/a/pods/b/binding"
		// The requests exceed the burst by what one CPU is guaranteed in two seconds.
		requests, slowed = guaranteedBurst + 30, 2 * time.Second
	)
	for name, c := range map[string]struct {
		flood, request string
		level          Level
		pause, want    time.Duration
	}{
		"binding":                 {flood: status, request: binding, level: Scheduler, want: slowed},
		"creation":                {flood: token, request: creation, level: Controllers, want: slowed},
		"creation by a user":      {flood: status, request: creation},
		"deletion":                {flood: status, request: "DELETE /api/v1/namespaces/a/pods/b", level: Controllers},
		"eviction":                {flood: status, request: "POST /api/v1/namespaces/a/pods/b/eviction", level: Controllers},
		"only Events rejected":    {flood: event, request: binding, level: Scheduler},
		"busy without rejections": {flood: "GET /api/v1/pods", request: binding, level: Scheduler},
		"after the overload":      {flood: status, request: binding, level: Scheduler, pause: overloadPeriod},
	} {
		synctest.Test(t, func(t *testing.T) {
			handler := throttleNodes(http.NotFoundHandler(), nil, 1, func() int { return 100 })
			var flood sync.WaitGroup
			for range 1000 {
				flood.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), requestFrom("system:nodes", c.flood)) })
			}
			flood.Wait()
			time.Sleep(c.pause)
			began := time.Now()
			for range requests {
				r, response := requestFrom("", c.request), httptest.NewRecorder()
				r.Header.Set(levelHeader, string(c.level))
				if handler.ServeHTTP(response, r); response.Code != http.StatusNotFound {
					t.Fatalf("%s: got status %d, want the handler's 404", name, response.Code)
				}
			}
			if got := time.Since(began).Round(100 * time.Millisecond); got != c.want {
				t.Errorf("%s: %d requests took %v, want %v", name, requests, got, c.want)
			}
			time.Sleep(time.Second) // synctest fails if a dispatcher still runs after this.
		})
	}
}
