package fairness

import (
	"net"
	"net/http"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"

	"k8s.io/apiserver/pkg/authentication/user"
)

const (
	// runnablePerCPU is the length of the run queue at which a CPU counts as busy.
	runnablePerCPU = 3
	// guaranteedPerCPU is the number of requests per second that nodes get even if other clients keep the CPUs busy.
	guaranteedPerCPU = 50
)

// urgentPrefixes are the paths of heartbeats, and of the access checks that a request to the kubelet API waits for.
var urgentPrefixes = []string{"/apis/coordination.k8s.io/", "/api/v1/nodes/", "/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/"}

// ThrottleNodes delays the requests of nodes while the CPUs are busy, except for the urgent ones. It applies to the
// Kubernetes API and to the paths in streams, and belongs in front of the handler chain.
//
// Priority and fairness limits concurrency, not CPU time, and only after authentication. Go's scheduler has no
// priorities, so each step of Raft, of a heartbeat or of a binding would wait behind the requests of thousands of nodes.
func ThrottleNodes(next http.Handler, streams ...string) http.Handler {
	cpus := runtime.GOMAXPROCS(0)
	t := newThrottle(func() int { return runnablePerCPU*cpus - runnableGoroutines() }, guaranteedPerCPU*cpus)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if mayDelay(r, streams) {
			host, _, _ := net.SplitHostPort(r.RemoteAddr) // Clients without an address share one queue.
			if t.wait(r.Context(), host); r.Context().Err() != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// mayDelay reads a certificate that has not been verified yet. A client that poses as a node only lowers its own priority.
func mayDelay(r *http.Request, streams []string) bool {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !slices.Contains(r.TLS.PeerCertificates[0].Subject.Organization, user.NodesGroup) {
		return false
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) }
	return slices.Contains(streams, r.URL.Path) || hasPrefix("/api") && !slices.ContainsFunc(urgentPrefixes, hasPrefix)
}

// runnableGoroutines returns the number of goroutines that are waiting for a CPU.
func runnableGoroutines() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}
