package apiserver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/client-go/tools/cache"
)

func TestStartupGate_WaitsLongerOnlyForLoadingPods(t *testing.T) {
	const never = time.Hour
	for name, c := range map[string]struct {
		pods, others time.Duration
		podsFail     bool
		want         time.Duration
	}{
		"all caches sync":           {pods: time.Second, others: 2 * time.Second, want: 2 * time.Second},
		"another cache never syncs": {pods: time.Second, others: never, want: maxStartupHold},
		"there are many pods":       {pods: time.Minute, want: time.Minute},
		"a pod is unreadable":       {pods: never, podsFail: true, want: maxStartupHold},
		"loading the pods hangs":    {pods: never, want: maxPodLoadHold},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			after := func(d time.Duration) cache.InformerSynced { return func() bool { return time.Since(began) >= d } }
			g := &startupGate{open: make(chan struct{}), openToNodes: make(chan struct{}), synced: []cache.InformerSynced{after(c.pods), after(c.others)}, podsSynced: after(c.pods)}
			g.podsFailed.Store(c.podsFail)
			if g.run(t.Context()); time.Since(began).Round(time.Second) != c.want {
				t.Errorf("%s: got an open gate after %s, want %s", name, time.Since(began), c.want)
			}
		})
	}
}

func TestStartupGate_HoldsOnlyRoutineRequestsAndHeartbeatsOfNodes(t *testing.T) {
	const hold = time.Minute
	for name, c := range map[string]struct {
		group, method, path string
		want                time.Duration
	}{
		"watch of a node":  {"system:nodes", http.MethodGet, "/api/v1/pods?watch=true", hold},
		"stream of a node": {"system:nodes", http.MethodGet, PathPolicies, hold},
		"heartbeat":        {"system:nodes", http.MethodPut, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a", hold},
		"status of a node": {"system:nodes", http.MethodPatch, "/api/v1/nodes/a/status", hold},
		"fencing":          {"system:nodes", http.MethodPost, "/tripod/v1/fencing/lease", 0},
		"access review":    {"system:nodes", http.MethodPost, "/apis/authorization.k8s.io/v1/subjectaccessreviews", 0},
		"Lease of a user":  {"users", http.MethodPut, "/apis/coordination.k8s.io/v1/namespaces/a/leases/a", 0},
		"readiness check":  {"system:nodes", http.MethodGet, "/readyz", 0},
		"watch of a user":  {"users", http.MethodGet, "/api/v1/pods?watch=true", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &startupGate{open: make(chan struct{}), openToNodes: make(chan struct{}), podsSynced: func() bool { return true },
				holdNodes: func(context.Context) { <-time.After(hold) }}
			go g.run(t.Context())
			r, began := httptest.NewRequest(c.method, c.path, nil), time.Now()
			r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{Subject: pkix.Name{Organization: []string{c.group}}}}}
			response := httptest.NewRecorder()
			g.wrap(http.NotFoundHandler()).ServeHTTP(response, r)
			if got := time.Since(began); got != c.want || response.Code != http.StatusNotFound {
				t.Errorf("%s: got status %d after %v, want the handler's 404 after %v", name, response.Code, got, c.want)
			}
			<-g.openToNodes
		})
	}
}

func TestStartupGate_RecoversForAsLongAsItHeldTheNodes(t *testing.T) {
	for _, hold := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			g := &startupGate{open: make(chan struct{}), openToNodes: make(chan struct{}), podsSynced: func() bool { return true },
				holdNodes: func(context.Context) { <-time.After(hold) }}
			g.run(t.Context())
			began := time.Now()
			for g.recovering() {
				time.Sleep(time.Second)
			}
			if got := time.Since(began); got != hold {
				t.Errorf("got a recovery of %v, want %v", got, hold)
			}
		})
	}
}
