package fairness

import (
	"context"
	"net"
	"net/http"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"time"

	"k8s.io/apiserver/pkg/authentication/user"
)

// priority selects one of the throttle's queues. Lower values come first, unless their limits are equal.
type priority int

const (
	routinePriority priority = iota
	// Pod writes rank with the routine requests, but in the same queue they would expire behind watches that wait longer.
	podWritePriority
	tokenPriority // Most tokens replace one that is still valid.
	eventPriority
)

// queueLimits has the limits of each queue, per CPU. A queue starts requests while fewer than maxRunnable goroutines wait
// for a CPU, so a backlog in one queue holds back those with a lower limit. It always starts guaranteedPerSecond requests.
var queueLimits = [...]struct{ maxRunnable, guaranteedPerSecond int }{
	routinePriority:  {3, 15},
	podWritePriority: {3, 15},
	tokenPriority:    {2, 15},
	eventPriority:    {1, 5},
}

// Delay says how a node's request waits for a CPU. The zero value is for a request that never waits.
type Delay struct {
	priority priority
	limit    time.Duration
	// rejectAtLimit is false if a request that has reached the limit starts regardless of the load.
	rejectAtLimit bool
}

var (
	// ShortDelay is for the requests for which noded has a timeout. After 10 s it would start pods with a cached Secret, and
	// after 15 s it would use its saved network policies and start its saved pods.
	ShortDelay = Delay{limit: 6 * time.Second}
	// LongDelay is for the other streams, and for watches that begin with a list. noded waits 30 s for the node feed.
	LongDelay = Delay{limit: 20 * time.Second}
	// resumedWatchDelay is long, because the nodes of a failed peer resume all their watches at once. It stays well below the
	// store's usual history.
	resumedWatchDelay = Delay{limit: 90 * time.Second}

	// The following writes grow with the number of pods, so they can overload a peer for any length of time.
	podWriteDelay = Delay{priority: podWritePriority, limit: ShortDelay.limit, rejectAtLimit: true}
	tokenDelay    = Delay{priority: tokenPriority, limit: ShortDelay.limit, rejectAtLimit: true}
	eventDelay    = Delay{priority: eventPriority, limit: LongDelay.limit, rejectAtLimit: true}
)

var (
	heartbeatPrefixes = []string{"/apis/coordination.k8s.io/", "/api/v1/nodes/"}
	// urgentPrefixes are the paths of heartbeats, and of the access checks that a request to the kubelet API waits for.
	urgentPrefixes = slices.Concat(heartbeatPrefixes, []string{"/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/"})
)

// ThrottleNodes delays the requests of nodes while the CPUs are busy, except for the urgent ones. If the CPUs stay busy,
// it rejects their writes for pods with 429 Too Many Requests, and slows the creation and binding of further pods. It
// applies to the Kubernetes API and to the paths in streams, and belongs in front of the handler chain.
//
// Priority and fairness limits concurrency, not CPU time, and only after authentication. Go's scheduler has no
// priorities, so each step of Raft, of a heartbeat or of a binding would wait behind the requests of thousands of nodes.
func ThrottleNodes(next http.Handler, streams map[string]Delay) http.Handler {
	return throttleNodes(next, streams, runtime.GOMAXPROCS(0), runnableGoroutines)
}

// NewEventThrottle is ThrottleNodes for the Events in the nodes' sessions. The function returns false to reject an Event.
func NewEventThrottle() func(ctx context.Context, client string) bool {
	queue := newQueue(eventDelay.priority, runtime.GOMAXPROCS(0), runnableGoroutines)
	return func(ctx context.Context, client string) bool { return queue.wait(ctx, client, eventDelay.limit) }
}

func newQueue(p priority, cpus int, runnable func() int) *throttle {
	limits := queueLimits[p]
	return newThrottle(func() int { return limits.maxRunnable*cpus - runnable() }, limits.guaranteedPerSecond*cpus)
}

func throttleNodes(next http.Handler, streams map[string]Delay, cpus int, runnable func() int) http.Handler {
	var queues [len(queueLimits)]*throttle
	for i := range queues {
		queues[i] = newQueue(priority(i), cpus, runnable)
	}
	newPods := newPodThrottle(cpus)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		newPods.wait(r)
		if delay := delayOf(r, streams); delay.limit > 0 {
			host, _, _ := net.SplitHostPort(r.RemoteAddr) // Clients without an address share one queue.
			gotTurn := queues[delay.priority].wait(r.Context(), host, delay.limit)
			if r.Context().Err() != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if !gotTurn && delay.rejectAtLimit {
				newPods.recordRejection(delay.priority)
				w.Header().Set("Retry-After", "1")
				http.Error(w, "this peer's CPUs are busy; try again", http.StatusTooManyRequests)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// WaitsForScheduler reports whether a starting leader holds the request until its scheduler runs. That applies to the
// requests that ThrottleNodes delays, and to heartbeats, which no controller reads before then.
func WaitsForScheduler(r *http.Request, streams map[string]Delay) bool {
	return delayOf(r, streams).limit > 0 || isFromNode(r) && hasPathPrefix(r, heartbeatPrefixes)
}

// isFromNode reads a certificate that has not been verified yet. A client that poses as a node gains no access, but it can
// use up the burst, and it takes one turn for each of its addresses.
func isFromNode(r *http.Request) bool {
	return r.TLS != nil && len(r.TLS.PeerCertificates) > 0 && slices.Contains(r.TLS.PeerCertificates[0].Subject.Organization, user.NodesGroup)
}

func hasPathPrefix(r *http.Request, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) })
}

func delayOf(r *http.Request, streams map[string]Delay) Delay {
	switch {
	case !isFromNode(r):
		return Delay{}
	case !strings.HasPrefix(r.URL.Path, "/api"):
		return streams[r.URL.Path]
	case hasPathPrefix(r, urgentPrefixes):
		return Delay{}
	case r.Method != http.MethodGet:
		return delayOfWrite(r.URL.Path)
	case r.URL.Path == "/api/v1/pods" || selectsOneNode(r) || !strings.Contains(r.URL.RawQuery, "watch=true"):
		return ShortDelay
	case strings.Contains(r.URL.RawQuery, "sendInitialEvents=true"):
		return LongDelay
	}
	return resumedWatchDelay
}

// selectsOneNode matches a node's watch of its own Node, from which it learns that it must repair its status.
func selectsOneNode(r *http.Request) bool {
	return r.URL.Path == "/api/v1/nodes" && strings.Contains(r.URL.RawQuery, "fieldSelector=metadata.name")
}

func delayOfWrite(path string) Delay {
	path, namespaced := strings.CutPrefix(path, "/api/v1/namespaces/")
	if !namespaced {
		return ShortDelay
	}
	_, path, _ = strings.Cut(path, "/")
	switch resource, _, _ := strings.Cut(path, "/"); resource {
	case "pods":
		return podWriteDelay
	case "serviceaccounts":
		return tokenDelay
	case "events":
		return eventDelay
	}
	return ShortDelay
}

// runnableGoroutines returns the number of goroutines that are waiting for a CPU.
func runnableGoroutines() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}
