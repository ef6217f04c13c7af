package nodeagent

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	corehelper "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	// leastStage is kept for each higher priority while the pods of a lower one end, where the time allows.
	leastStage = 10 * time.Second
	// leastUnmount is how long the volumes of a stage have to be unmounted, even if its pods used up its time.
	leastUnmount = 5 * time.Second
	// lastWords is how long the host waits for the cluster to hear how its pods ended.
	lastWords = 2 * time.Second
)

var errClosing = errors.New("node is shutting down")

// Close stops the processes of all pods for a shutdown of the host, within this time: those of the lowest priority first,
// and the next when these are gone and their volumes are unmounted. Pods whose containers always restart stay, to run
// again with the host; others fail (docs/decisions/0024). Until Open, the node is not ready, and nothing starts.
func (a *Agent) Close(ctx context.Context, within time.Duration) {
	end := time.Now().Add(within)
	a.cfg.Logger.Info("the host shuts down: pods end by priority", "within", within)
	a.closing.Store(true)
	a.node.Closed(errClosing)
	a.events.Event(a.node.Ref(), v1.EventTypeNormal, "Shutdown", "The host shuts down: pods end by priority")
	stages := map[int32][]*worker{}
	var priorities []int32
	a.everyWorker(func(w *worker) {
		priority := int32(math.MinInt32) // what is left of pods that are gone
		if p := a.pods.get(w.uid()); p != nil {
			priority = corehelper.PodPriority(p)
		}
		stages[priority] = append(stages[priority], w)
		priorities = append(priorities, priority)
	})
	slices.Sort(priorities)
	priorities = slices.Compact(priorities)
	for i, priority := range priorities {
		left, later := time.Until(end), time.Duration(len(priorities)-1-i)
		share := max(left-later*leastStage, left/(later+1))
		if ctx.Err() != nil {
			return
		}
		by := time.Now().Add(share + minStopGrace) // the runtime needs a moment after the kill
		var stage sync.WaitGroup
		for _, w := range stages[priority] {
			w.close(share)
			stage.Go(func() { w.unmountWhenStopped(ctx, by) })
		}
		stage.Wait()
	}
	if ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lastWords)
	defer cancel()
	a.everyWorker(func(w *worker) { _ = a.status.Flush(ctx, w.uid()) }) // the API may be off already
	a.cfg.Logger.Info("the host shuts down: pods have ended")
}

// Open lets pods run again after Close, since the host stays on.
func (a *Agent) Open() {
	a.cfg.Logger.Info("the shutdown was called off: pods start again")
	a.closing.Store(false)
	a.node.Closed(nil)
	a.everyWorker(func(w *worker) {
		w.lock(func() { w.known.Pause, w.known.Prepared = nil, false }) // its volumes have to be mounted again
		w.poke()
	})
}

// close stops the pod's processes within this time.
func (w *worker) close(within time.Duration) {
	w.mu.Lock()
	pod, ends := w.pod, w.stop != nil || w.gone
	within = min(within, grace(pod))
	if pod != nil && !ends && (pods.Lasting(pod) || pods.Static(pod) || w.done.Load()) {
		w.known.Pause = &pods.Stop{Since: time.Now(), Grace: within}
		w.mu.Unlock()
		w.poke()
		return
	}
	w.mu.Unlock()
	switch {
	case ends:
		w.hurry(within)
	case w.live():
		// A program that ends well when it is told to would count as having done its work.
		w.condemn(pods.Stop{Grace: within, Reason: "Terminated", Message: "Pod was terminated in response to imminent node shutdown.", Disrupted: true})
	default:
		w.lock(func() { w.known.Pause = &pods.Stop{Since: time.Now(), Grace: within} })
	}
}

// unmountWhenStopped waits until the pod has no process, at most until by, and then flushes and unmounts its volumes: the
// pods of the next stage may be their CSI driver or their storage.
func (w *worker) unmountWhenStopped(ctx context.Context, by time.Time) {
	for w.live() && time.Now().Before(by) {
		if !sleep(ctx, 50*time.Millisecond) {
			return
		}
	}
	if w.live() {
		w.log.Warn("the pod did not stop in time for the shutdown, so its volumes stay mounted")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(by), leastUnmount))
	defer cancel()
	if err := w.a.volumes.UnmountStorage(ctx, w.uid()); err != nil {
		w.log.Warn("cannot unmount the pod's volumes before the shutdown", "err", err)
	}
}

// live says whether the pod had a process at the last look, or one is being started.
func (w *worker) live() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runs || len(w.known.Starting) > 0
}
