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

// queueName selects one of the throttle's queues.
type queueName int

const (
	routineQueue queueName = iota
	tokenQueue             // A token costs an RSA signature, and most tokens replace one that is still valid.
	eventQueue
)

// queueLimits has the limits of each queue, per CPU. A queue starts requests while fewer than runnable goroutines wait
// for a CPU, so a backlog in one queue holds back the later ones. It always starts guaranteedPerSecond of them.
var queueLimits = [...]struct{ runnable, guaranteedPerSecond int }{
	routineQueue: {3, 15},
	tokenQueue:   {2, 5},
	eventQueue:   {1, 5},
}

// Delay says how a node's request waits for a CPU. The zero value is for a request that never waits.
type Delay struct {
	queue queueName
	limit time.Duration
	// startsAtLimit is false if a request that has reached the limit is rejected instead.
	startsAtLimit bool
}

var (
	// ShortDelay is for the reads that noded would replace with saved data, so they are never rejected. After 10 s it would
	// use a cached Secret, and after 15 s it would use its saved network policies and start its saved pods.
	ShortDelay = Delay{limit: 6 * time.Second, startsAtLimit: true}
	// LongDelay is for the other watches and streams. noded waits 30 s for the node feed.
	LongDelay = Delay{limit: 20 * time.Second}

	writeDelay = Delay{limit: 6 * time.Second}
	tokenDelay = Delay{queue: tokenQueue, limit: writeDelay.limit}
	eventDelay = Delay{queue: eventQueue, limit: LongDelay.limit}
)

// urgentPrefixes are the paths of heartbeats, and of the access checks that a request to the kubelet API waits for.
var urgentPrefixes = []string{"/apis/coordination.k8s.io/", "/api/v1/nodes/", "/apis/authentication.k8s.io/", "/apis/authorization.k8s.io/"}

// ThrottleNodes delays the requests of nodes while the CPUs are busy, except for the urgent ones. If the CPUs stay busy,
// it rejects most of them with 429 Too Many Requests. It applies to the Kubernetes API and to the paths in streams, and
// belongs in front of the handler chain.
//
// Priority and fairness limits concurrency, not CPU time, and only after authentication. Go's scheduler has no
// priorities, so each step of Raft, of a heartbeat or of a binding would wait behind the requests of thousands of nodes.
func ThrottleNodes(next http.Handler, streams map[string]Delay) http.Handler {
	return throttleNodes(next, streams, runtime.GOMAXPROCS(0), runnableGoroutines)
}

func throttleNodes(next http.Handler, streams map[string]Delay, cpus int, runnable func() int) http.Handler {
	var queues [len(queueLimits)]*throttle
	for name, limits := range queueLimits {
		queues[name] = newThrottle(func() int { return limits.runnable*cpus - runnable() }, limits.guaranteedPerSecond*cpus)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if delay := delayOf(r, streams); delay.limit > 0 {
			host, _, _ := net.SplitHostPort(r.RemoteAddr) // Clients without an address share one queue.
			gotTurn := queues[delay.queue].wait(r.Context(), host, delay.limit)
			if r.Context().Err() != nil {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			if !gotTurn && !delay.startsAtLimit {
				w.Header().Set("Retry-After", "1")
				http.Error(w, "this peer's CPUs are busy; try again", http.StatusTooManyRequests)
				return
			}
		}
		next.ServeHTTP(w, r)
	})
}

// delayOf reads a certificate that has not been verified yet, but a client that poses as a node only lowers its own
// priority.
func delayOf(r *http.Request, streams map[string]Delay) Delay {
	if r.TLS == nil || len(r.TLS.PeerCertificates) == 0 || !slices.Contains(r.TLS.PeerCertificates[0].Subject.Organization, user.NodesGroup) {
		return Delay{}
	}
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(r.URL.Path, prefix) }
	switch {
	case !hasPrefix("/api"):
		return streams[r.URL.Path]
	case slices.ContainsFunc(urgentPrefixes, hasPrefix):
		return Delay{}
	case r.Method != http.MethodGet:
		return delayOfWrite(r.URL.Path)
	case r.URL.Path != "/api/v1/pods" && strings.Contains(r.URL.RawQuery, "watch=true"):
		return LongDelay
	}
	return ShortDelay
}

func delayOfWrite(path string) Delay {
	path, namespaced := strings.CutPrefix(path, "/api/v1/namespaces/")
	_, path, _ = strings.Cut(path, "/")
	switch resource, _, _ := strings.Cut(path, "/"); {
	case namespaced && resource == "serviceaccounts":
		return tokenDelay
	case namespaced && resource == "events":
		return eventDelay
	}
	return writeDelay
}

// runnableGoroutines returns the number of goroutines that are waiting for a CPU.
func runnableGoroutines() int {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}
