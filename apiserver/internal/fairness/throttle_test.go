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
		th.wait(t.Context(), "burst")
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
		th.wait(cancelled, "gone")
		th.wait(cancelled, "a")
		started := make(chan string, 5)
		for _, request := range []string{"a1", "a2", "a3", "b1", "c1"} {
			go func() {
				th.wait(t.Context(), request[:1])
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
		if th.wait(t.Context(), "a"); time.Since(began) != 0 {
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
				th.wait(t.Context(), "a")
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

func TestMayDelay_OnlyRoutineRequestsOfNodes(t *testing.T) {
	streams := []string{"/tripod/v1/nodes"}
	for path, want := range map[string]bool{
		"/api/v1/nodes?watch=1":              true,
		"/api/v1/namespaces/a/pods/b/status": true,
		"/tripod/v1/nodes":                   true,
		"/api/v1/nodes/a/status":             false,
		"/tripod/v1/fencing/lease":           false,
		"/readyz":                            false,

		"/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a": false,
	} {
		if got := mayDelay(requestFrom("system:nodes", path), streams); got != want {
			t.Errorf("%s from a node: got %v, want %v", path, got, want)
		}
		if mayDelay(requestFrom("users", path), streams) || mayDelay(httptest.NewRequest(http.MethodGet, path, nil), streams) {
			t.Errorf("%s from another client: got true, want false", path)
		}
	}
}

func TestThrottleNodes_ServesEveryRequestOfAStorm(t *testing.T) {
	var served atomic.Int64
	handler := ThrottleNodes(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		runtime.Gosched()
		served.Add(1)
	}))
	var requests sync.WaitGroup
	for range 2000 {
		requests.Go(func() { handler.ServeHTTP(httptest.NewRecorder(), requestFrom("system:nodes", "/api/v1/pods")) })
	}
	requests.Wait()
	if got := served.Load(); got != 2000 {
		t.Errorf("served %d requests, want 2000", got)
	}
}
