package fairness

import (
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

// overloadPeriod is how long the peer counts as overloaded after a rejection. It is twice the time after which a rejected
// node tries again.
const overloadPeriod = 10 * time.Second

// podThrottle slows the controllers' creations of pods and the scheduler's bindings while the peer rejects the tokens or
// statuses of existing pods. Each new pod would add more of those requests.
//
// Busy CPUs alone do not count as an overload, because a large rollout keeps them busy by itself.
type podThrottle struct {
	queue        *throttle
	lastRejected atomic.Pointer[time.Time]
}

// newPodThrottle guarantees the rate of the nodes' pod writes, because a pod takes about two of either kind.
func newPodThrottle(cpus int) *podThrottle {
	t := &podThrottle{}
	t.queue = newThrottle(func() int {
		if t.overloaded() {
			return 0
		}
		return cpus
	}, queueLimits[podWritePriority].guaranteedPerSecond*cpus)
	return t
}

func (t *podThrottle) recordRejection(p priority) {
	if p != eventPriority { // A pod can start without its Events.
		t.lastRejected.Store(new(time.Now()))
	}
}

func (t *podThrottle) overloaded() bool {
	last := t.lastRejected.Load()
	return last != nil && time.Since(*last) < overloadPeriod
}

// wait returns when the request may start, at the latest after ShortDelay. The scheduler and each controller take turns.
func (t *podThrottle) wait(r *http.Request) {
	if t.overloaded() && createsOrBindsPod(r) {
		t.queue.wait(r.Context(), r.UserAgent(), ShortDelay.limit)
	}
}

// createsOrBindsPod trusts the request's mark. A client that forges it gains no access, but can take turns.
func createsOrBindsPod(r *http.Request) bool {
	if r.Method != http.MethodPost || r.Header.Get(levelHeader) == "" {
		return false
	}
	path, namespaced := strings.CutPrefix(r.URL.Path, "/api/v1/namespaces/")
	_, path, _ = strings.Cut(path, "/")
	return namespaced && (path == "pods" || strings.HasPrefix(path, "pods/") && strings.HasSuffix(path, "/binding"))
}
