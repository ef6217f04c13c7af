package nodeagent

import (
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"
)

// yieldLook is how often a new pod looks whether those that end for it are gone.
const yieldLook = 200 * time.Millisecond

// yield notes that a pod ends and that its room counts as free. It has its ports, memory and files a while longer.
func (a *Agent) yield(uid types.UID) {
	if w := a.worker(uid); w != nil {
		w.yields.Store(true)
	}
}

// yielding are the workers of such pods.
func (a *Agent) yielding() (out []*worker) {
	a.everyWorker(func(w *worker) {
		if w.yields.Load() {
			out = append(out, w)
		}
	})
	return out
}

// waitsForRoom says whether one of the pods still has a process in whose room this one was admitted.
func (w *worker) waitsForRoom() bool {
	w.after = slices.DeleteFunc(w.after, func(o *worker) bool { return !o.live() })
	return len(w.after) > 0
}
