// Package podbackoff delays the replacement of pods that fail right after their creation, for example because every node
// rejects them. Without a delay, their controller would create failed pods as fast as the cluster can store them.
//
// Only the replacements of those pods wait. Scaling up and the replacement of older pods, such as those of a lost node,
// are not delayed. The state is in memory, so a new leader starts with the shortest delay.
package podbackoff

import (
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/tools/record"
	"k8s.io/utils/clock"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const (
	// The first failure is replaced at once. The delay then doubles from firstDelay to maxDelay.
	firstDelay = time.Second
	maxDelay   = 5 * time.Minute
	// earlyFailure is the age below which a pod's failure counts. The delay is reset once the replacements are that old.
	earlyFailure = time.Minute
)

// Tracker holds the backoff of each owner of pods. It is safe for concurrent use.
type Tracker struct {
	clock  clock.PassiveClock
	events record.EventRecorder

	mu     sync.Mutex
	owners map[string]*backoff
}

type backoff struct {
	owner      types.UID
	generation int64
	seen       sets.Set[types.UID] // failed pods that have been counted
	delayed    sets.Set[string]    // names of the pods that failed in this round
	began      time.Time           // the start of this round
	delay      time.Duration       // the length of this round
}

// New returns a Tracker that records an Event on the owner for each delay.
func New(clock clock.PassiveClock, events record.EventRecorder) *Tracker {
	return &Tracker{clock: clock, events: events, owners: map[string]*backoff{}}
}

// Observe takes all pods of an owner, including the terminal ones. It returns the names of the pods that must not be
// replaced yet, and the remaining delay. A change of the owner's spec ends the delay. Events are recorded on object.
func (t *Tracker) Observe(key string, owner metav1.Object, object runtime.Object, pods []*podtable.Row) (sets.Set[string], time.Duration) {
	var failed []*podtable.Row
	for _, pod := range pods {
		if hasFailed(pod) && t.clock.Since(pod.CreationTimestamp.Time) < earlyFailure {
			failed = append(failed, pod)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.owners[key]
	if b == nil || b.owner != owner.GetUID() || b.generation != owner.GetGeneration() || t.clock.Since(b.began) > b.delay+earlyFailure {
		delete(t.owners, key)
		if len(failed) > 0 {
			t.owners[key] = &backoff{owner: owner.GetUID(), generation: owner.GetGeneration(), seen: uids(failed), began: t.clock.Now()}
		}
		return nil, 0
	}
	for _, pod := range failed {
		if b.seen.Has(pod.UID) {
			continue
		}
		if t.clock.Since(b.began) >= b.delay {
			b.began, b.delay, b.delayed = t.clock.Now(), min(max(2*b.delay, firstDelay), maxDelay), sets.New[string]()
			t.events.Eventf(object, corev1.EventTypeWarning, "BackOff", "New pods keep failing, so pod %s is replaced in %s; see its status and events", pod.Name, b.delay)
		}
		b.delayed.Insert(pod.Name)
	}
	b.seen = uids(failed)
	if remaining := b.delay - t.clock.Since(b.began); remaining > 0 {
		return b.delayed.Clone(), remaining
	}
	return nil, 0
}

// Forget drops the state of an owner that has been deleted.
func (t *Tracker) Forget(key string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.owners, key)
}

// hasFailed reports whether a node has rejected or evicted the pod, or whether the pod was deleted for a taint before it
// ran. The latter repeats if the template sets nodeName.
func hasFailed(pod *podtable.Row) bool {
	if pod.DeletionTimestamp == nil {
		return pod.Phase == corev1.PodFailed
	}
	return pod.Phase != corev1.PodRunning && slices.ContainsFunc(pod.Template.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.DisruptionTarget && c.Reason == "DeletionByTaintManager"
	})
}

func uids(pods []*podtable.Row) sets.Set[types.UID] {
	set := sets.New[types.UID]()
	for _, pod := range pods {
		set.Insert(pod.UID)
	}
	return set
}
