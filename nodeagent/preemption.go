package nodeagent

import (
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/eviction"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// predecessorPollInterval is how often a new pod checks whether the pods it waits for have stopped.
const predecessorPollInterval = 200 * time.Millisecond

// preempt evicts other pods to make room for a critical pod. It reports whether the pod now fits.
func (ad *admitter) preempt(p *v1.Pod) bool {
	n := ad.nodeForAdmission()
	victims := eviction.PreemptionVictims(p, ad.workers.allocatedPodsExcept(p.UID), func(others []*v1.Pod) bool { return admit(p, others, n) == nil })
	for _, victim := range victims {
		ad.workers.Evict(victim, pods.Stop{Grace: grace(victim), Reason: "Preempting", Message: "Preempted in order to admit critical pod " + p.Namespace + "/" + p.Name, Disrupted: true})
		ad.workers.markDisplaced(victim.UID)
	}
	return len(victims) > 0
}

// markDisplaced marks a terminating pod whose resources admission already counts as free. The pod still holds its
// ports, memory and files until it stops.
func (ws *podWorkers) markDisplaced(uid types.UID) {
	if w := ws.get(uid); w != nil {
		w.displaced.Store(true)
	}
}

// displacedWorkers returns the workers that markDisplaced has marked.
func (ws *podWorkers) displacedWorkers() (out []*worker) {
	ws.forEach(func(w *worker) {
		if w.displaced.Load() {
			out = append(out, w)
		}
	})
	return out
}

// waitsForDisplacedPods reports whether a pod whose resources were given to this pod still has a process.
func (w *worker) waitsForDisplacedPods() bool {
	w.waitsFor = slices.DeleteFunc(w.waitsFor, func(o *worker) bool { return !o.hasRunningContainers() })
	return len(w.waitsFor) > 0
}
