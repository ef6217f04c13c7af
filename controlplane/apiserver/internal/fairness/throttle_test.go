package fairness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// busyThrottle returns a throttle that has used up its burst. A capacity that is stored in free is reported once.
func busyThrottle(t *testing.T, guaranteedPerSecond int) (_ *throttle, free *atomic.Int64) {
	free = &atomic.Int64{}
	th := newThrottle(func() int { return int(free.Swap(0)) }, guaranteedPerSecond)
	began := time.Now()
	for range guaranteedBurst {
		th.wait(t.Context(), "burst", LongDelay.limit)
	}
	if got := time.Since(began); got != 0 {
		t.Errorf("the burst waited %v, want no delay", got)
	}
	t.Cleanup(func() {
		free.Store(1)
		time.Sleep(2 * dispatchInterval) // synctest fails if the dispatcher still runs after this.
	})
	return th, free
}

func TestThrottle_ClientsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th, free := busyThrottle(t, 0)
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		th.wait(cancelled, "gone", LongDelay.limit)
		th.wait(cancelled, "a", LongDelay.limit)
		started := make(chan string, 5)
		for _, request := range []string{"a1", "a2", "a3", "b1", "c1"} {
			go func() {
				th.wait(t.Context(), request[:1], LongDelay.limit)
				started <- request
			}()
			synctest.Wait()
		}
		for _, want := range []string{"a1", "b1", "c1", "a2", "a3"} {
			free.Store(1)
			time.Sleep(time.Second)
			if count, got := len(started), <-started; count != 1 || got != want {
				t.Errorf("%d requests started, beginning with %s; want only %s", count, got, want)
			}
		}
		free.Store(1)
		began := time.Now()
		if th.wait(t.Context(), "a", LongDelay.limit); time.Since(began) != 0 {
			t.Errorf("with idle CPUs a request waited %v, want no delay", time.Since(began))
		}
	})
}

func TestThrottle_EveryWaitEndsWithinTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th, _ := busyThrottle(t, 10)
		var started atomic.Int64
		for range 1000 {
			go func() {
				th.wait(t.Context(), "a", LongDelay.limit)
				started.Add(1)
			}()
		}
		time.Sleep(5050 * time.Millisecond)
		if got := started.Load(); got != 50 {
			t.Errorf("%d requests started at the guaranteed rate, want 50", got)
		}
		time.Sleep(15 * time.Second)
		if got := started.Load(); got != 1000 {
			t.Errorf("%d waits ended within the delay limit, want 1000", got)
		}
	})
}

func TestThrottle_RetriesDoNotAccumulate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th, _ := busyThrottle(t, 0)
		for range 10 {
			th.wait(t.Context(), "a", 10*time.Millisecond)
		}
		th.mu.Lock()
		defer th.mu.Unlock()
		if got := len(th.queues["a"]); got != 1 {
			t.Errorf("got %d queued requests, want only the last one", got)
		}
	})
}

// requestFrom takes a method and a path, separated by a space.
func requestFrom(group, request string) *http.Request {
	method, path, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, path, nil)
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{Organization: []string{group}}}}}
	return r
}

func TestDelayOf_ByClientAndPath(t *testing.T) {
	streams := map[string]Delay{"/tripod/v1/upkeep": LongDelay}
	for want, requests := range map[Delay][]string{
		{}: {"PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a", "PATCH /api/v1/nodes/a/status",
			"POST /tripod/v1/fencing/lease", "GET /readyz"},
		ShortDelay: {"GET /api/v1/namespaces/a/secrets/b", "GET /api/v1/namespaces/a/serviceaccounts/b", "GET /api/v1/pods?watch=true",
			"GET /api/v1/nodes?fieldSelector=metadata.name%3Da&watch=true", "POST /api/v1/nodes", "PATCH /api/v1/namespaces/a/persistentvolumeclaims/b/status"},
		LongDelay:         {"GET /api/v1/nodes?sendInitialEvents=true&watch=true", "GET /tripod/v1/upkeep"},
		resumedWatchDelay: {"GET /api/v1/services?resourceVersion=7&watch=true"},
		podWriteDelay:     {"PATCH /api/v1/namespaces/events/pods/events/status", "DELETE /api/v1/namespaces/a/pods/b"},
		tokenDelay:        {"POST /api/v1/namespaces/a/serviceaccounts/b/token"},
		eventDelay:        {"POST /api/v1/namespaces/a/events", "PATCH /api/v1/namespaces/a/events/b"},
	} {
		for _, request := range requests {
			if got := delayOf(requestFrom("system:nodes", request), streams); got != want {
				t.Errorf("%s from a node: got %+v, want %+v", request, got, want)
			}
			withoutTLS := requestFrom("", request)
			withoutTLS.TLS = nil
			for _, other := range []*http.Request{requestFrom("users", request), withoutTLS} {
				if got := delayOf(other, streams); got != (Delay{}) {
					t.Errorf("%s from another client: got %+v, want no delay", request, got)
				}
			}
		}
	}
}

// countServed sends a request 1000 times at once to a peer with one CPU and a constant run queue.
func countServed(t *testing.T, request string, runnable int) (served int) {
	synctest.Test(t, func(t *testing.T) {
		handler := throttleNodes(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), nil, 1, func() int { return runnable })
		responses := make([]*httptest.ResponseRecorder, 1000)
		var requests sync.WaitGroup
		for i := range responses {
			responses[i] = httptest.NewRecorder()
			requests.Go(func() { handler.ServeHTTP(responses[i], requestFrom("system:nodes", request)) })
		}
		requests.Wait()
		time.Sleep(time.Second) // synctest fails if a dispatcher still runs after this.
		for _, r := range responses {
			if r.Code == http.StatusOK {
				served++
			} else if retry := r.Header().Get("Retry-After"); r.Code != http.StatusTooManyRequests || retry == "" {
				t.Fatalf("%s: got status %d and Retry-After %q, want 429 and a time", request, r.Code, retry)
			}
		}
	})
	return served
}

func TestThrottleNodes_ShedsLoadByPriority(t *testing.T) {
	for request, shedFrom := range map[string]int{
		"POST /api/v1/namespaces/a/events":                  1,
		"POST /api/v1/namespaces/a/serviceaccounts/b/token": 2,
		"PATCH /api/v1/namespaces/a/pods/b/status":          3,
	} {
		if got := countServed(t, request, shedFrom-1); got != 1000 {
			t.Errorf("%s with %d runnable goroutines: served %d, want all 1000", request, shedFrom-1, got)
		}
		if got := countServed(t, request, shedFrom); got <= guaranteedBurst || got > guaranteedBurst+300 {
			t.Errorf("%s with %d runnable goroutines: served %d, want the burst of %d and the guaranteed rate", request, shedFrom, got, guaranteedBurst)
		}
	}
}

func TestThrottleNodes_WaitingRequestsDoNotStarveRejectableWrites(t *testing.T) {
	const duration = 10 * time.Second
	for write, wantPerSecond := range map[string]int{
		"PATCH /api/v1/namespaces/a/pods/b/status":          15,
		"POST /api/v1/namespaces/a/serviceaccounts/b/token": 15,
		"POST /api/v1/namespaces/a/events":                  5,
	} {
		synctest.Test(t, func(t *testing.T) {
			handler := throttleNodes(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), nil, 1, func() int { return 100 })
			var watches sync.WaitGroup
			for node := range 2000 {
				watch := requestFrom("system:nodes", "GET /api/v1/services?resourceVersion=7&watch=true")
				watch.RemoteAddr = fmt.Sprintf("10.0.%d.%d:40000", node/250, node%250+1)
				watches.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), watch) })
			}
			synctest.Wait()
			began, rejected := time.Now(), 0
			for range guaranteedBurst + wantPerSecond*int(duration.Seconds()) {
				response := httptest.NewRecorder()
				if handler.ServeHTTP(response, requestFrom("system:nodes", write)); response.Code != http.StatusOK {
					rejected++
				}
			}
			if took := time.Since(began).Round(100 * time.Millisecond); rejected != 0 || took != duration {
				t.Errorf("%s behind resumed watches: %d were rejected, and all took %v; want none rejected and %v, which is %d per second after the burst",
					write, rejected, took, duration, wantPerSecond)
			}
			watches.Wait()
			time.Sleep(time.Second) // synctest fails if a dispatcher still runs after this.
		})
	}
}

func TestThrottleNodes_NeverRejectsWhatANodeNeedsToStayCurrent(t *testing.T) {
	for _, request := range []string{"POST /api/v1/nodes", "GET /api/v1/namespaces/a/secrets/b", "GET /api/v1/pods?watch=true",
		"GET /api/v1/nodes?sendInitialEvents=true&watch=true", "GET /api/v1/services?resourceVersion=7&watch=true"} {
		if got := countServed(t, request, 100); got != 1000 {
			t.Errorf("%s: served %d, want all 1000", request, got)
		}
	}
}

func TestThrottleNodes_ServesEveryRequestOfAStorm(t *testing.T) {
	var served atomic.Int64
	handler := ThrottleNodes(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		runtime.Gosched()
		served.Add(1)
	}), nil)
	var requests sync.WaitGroup
	for range 2000 {
		requests.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), requestFrom("system:nodes", "GET /api/v1/pods")) })
	}
	requests.Wait()
	if got := served.Load(); got != 2000 {
		t.Errorf("served %d requests, want 2000", got)
	}
}
