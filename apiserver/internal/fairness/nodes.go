package fairness

import (
	"net"
	"net/http"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"
)

const (
	// runnablePerCPU is the length of the run queue at which a CPU counts as busy.
	runnablePerCPU = 3
	// guaranteedPerCPU is the number of requests per second that nodes get even if other clients keep the CPUs busy.
	guaranteedPerCPU = 15
)

const (
	// ShortDelay limits the delay of requests for which noded has a timeout. After 10 s it would start pods with a cached
	// Secret, and after 15 s it would use its saved network policies and start its saved pods.
	ShortDelay = 6 * time.Second
	// LongDelay limits the delay of the other watches and streams.
	LongDelay = 20 * time.Second
)

// urgentPrefixes are the paths of heartbeats, and of the access checks that a request to the kubelet API waits for.
var urgentPrefixes = []string{"/apis/coordination.k8s.io/", "/api/v1/nodes/", "/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/"}

// ThrottleNodes delays the requests of nodes while the CPUs are busy, except for the urgent ones. It applies to the
// Kubernetes API and to the paths in streams, which has their delay limits. It belongs in front of the handler chain.
//
// Priority and fairness limits concurrency, not CPU time, and only after authentication. Go's scheduler has no
// priorities, so each step of Raft, of a heartbeat or of a binding would wait behind the requests of thousands of nodes.
func ThrottleNodes(next http.Handler, streams map[string]time.Duration) http.Handler {
	cpus := runtime.GOMAXPROCS(0)
	t := newThrottle(func() int { return runnablePerCPU*cpus - runnableGoroutines() }, guaranteedPerCPU*cpus)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if limit := delayLimit(r, streams); limit > 0 {
			host, _, _ := net.SplitHostPort(r.RemoteAddr) // Clients without an address share one queue.
			if t.wait(r.Context(), host, limit); r.Context().Err() != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// delayLimit returns 0 for a request that is never delayed. It reads a certificate that has not been verified yet, but a
// client that poses as a node only lowers its own priority.
func delayLimit(r *http.Request, streams map[string]time.Duration) time.Duration {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !slices.Contains(r.TLS.PeerCertificates[0].Subject.Organization, user.NodesGroup) {
		return 0
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) }
	switch {
	case !hasPrefix("/api"):
		return streams[r.URL.Path]
	case slices.ContainsFunc(urgentPrefixes, hasPrefix):
		return 0
	case r.URL.Path != "/api/v1/pods" && strings.Contains(r.URL.RawQuery, "watch=true"):
		return LongDelay
	}
	return ShortDelay
}

// runnableGoroutines returns the number of goroutines that are waiting for a CPU.
func runnableGoroutines() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}
