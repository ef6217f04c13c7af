package fairness

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"runtime"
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
		th.wait(t.Context(), "burst", LongDelay)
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
		th.wait(cancelled, "gone", LongDelay)
		th.wait(cancelled, "a", LongDelay)
		started := make(chan string, 5)
		for _, request := range []string{"a1", "a2", "a3", "b1", "c1"} {
			go func() {
				th.wait(t.Context(), request[:1], LongDelay)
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
		if th.wait(t.Context(), "a", LongDelay); time.Since(began) != 0 {
			t.Errorf("with idle CPUs a request waited %v, want no delay", time.Since(began))
		}
	})
}

func TestThrottle_BusyCPUsStarveNoRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		th, _ := busyThrottle(t, 10)
		var started atomic.Int64
		for range 1000 {
			go func() {
				th.wait(t.Context(), "a", LongDelay)
				started.Add(1)
			}()
		}
		time.Sleep(5050 * time.Millisecond)
		if got := started.Load(); got != 50 {
			t.Errorf("%d requests started at the guaranteed rate, want 50", got)
		}
		time.Sleep(15 * time.Second)
		if got := started.Load(); got != 1000 {
			t.Errorf("%d requests started within the delay limit, want 1000", got)
		}
	})
}

func requestFrom(group, path string) *http.Request {
	r := httptest.NewRequest(http.MethodGet, path, nil)
	r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{Organization: []string{group}}}}}
	return r
}

func TestDelayLimit_ByClientAndPath(t *testing.T) {
	streams := map[string]time.Duration{"/tripod/v1/nodes": LongDelay}
	for want, paths := range map[time.Duration][]string{
		0:          {"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a", "/api/v1/nodes/a/status", "/tripod/v1/fencing/lease", "/readyz"},
		ShortDelay: {"/api/v1/namespaces/a/secrets/b", "/api/v1/namespaces/a/pods/b/status", "/api/v1/pods?watch=true"},
		LongDelay:  {"/api/v1/nodes?watch=true", "/tripod/v1/nodes"},
	} {
		for _, path := range paths {
			if got := delayLimit(requestFrom("system:nodes", path), streams); got != want {
				t.Errorf("%s from a node: got %v, want %v", path, got, want)
			}
			for _, other := range []*http.Request{requestFrom("users", path), httptest.NewRequest(http.MethodGet, path, nil)} {
				if got := delayLimit(other, streams); got != 0 {
					t.Errorf("%s from another client: got %v, want 0", path, got)
				}
			}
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
		requests.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), requestFrom("system:nodes", "/api/v1/pods")) })
	}
	requests.Wait()
	if got := served.Load(); got != 2000 {
		t.Errorf("served %d requests, want 2000", got)
	}
}
