package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// minUnmountTime is the time allowed for unmounting a pod's volumes, even if its shutdown stage has run out of
// time.
const minUnmountTime = 5 * time.Second

// StopForShutdown stops the pod's containers within the given time. A pod that can run again after the reboot is only
// paused; any other running pod fails.
func (w *worker) StopForShutdown(within time.Duration) {
	w.mu.Lock()
	pod, terminating := w.pod, w.stop != nil || w.gone
	within = min(within, grace(pod))
	if pod != nil && !terminating && (pods.Lasting(pod) || pods.Static(pod) || w.done.Load()) {
		w.known.Pause = &pods.Stop{Since: time.Now(), Grace: within}
		w.mu.Unlock()
		w.poke()
		return
	}
	w.mu.Unlock()
	switch {
	case terminating:
		w.ShortenGrace(within)
	case w.hasRunningContainers():
		// Fail the pod explicitly. Otherwise a container that exits with 0 on SIGTERM would count as succeeded.
		w.terminateAndRecord(pods.Stop{Grace: within, Reason: "Terminated", Message: "Pod was terminated in response to imminent node shutdown.", Disrupted: true})
	default:
		w.lock(func() { w.known.Pause = &pods.Stop{Since: time.Now(), Grace: within} })
	}
}

// UnmountWhenStopped waits until the pod has no process or the deadline passes, and then flushes and unmounts the
// volumes of a stopped pod. The next shutdown stage may stop their CSI driver or storage server.
func (w *worker) UnmountWhenStopped(ctx context.Context, deadline time.Time) error {
	if !delay.Until(ctx, 50*time.Millisecond, func() bool { return !w.hasRunningContainers() || !time.Now().Before(deadline) }) {
		return ctx.Err()
	}
	if w.hasRunningContainers() || w.deps.fencing.Suspended(w.UID()) {
		w.log.Warn("the pod did not stop in time for the shutdown, so its volumes stay mounted")
		return errors.New("it did not stop, so its volumes stay mounted")
	}
	ctx, cancel := context.WithTimeout(ctx, max(time.Until(deadline), minUnmountTime))
	defer cancel()
	if err := w.deps.volumes.UnmountStorage(ctx, w.UID()); err != nil {
		w.log.Warn("cannot unmount the pod's volumes before the shutdown", "err", err)
		return fmt.Errorf("unmount its volumes: %w", err)
	}
	return nil
}

// ResumeAfterShutdown restarts a pod that was paused for a shutdown that has been cancelled.
func (w *worker) ResumeAfterShutdown() {
	w.lock(func() { w.known.Pause, w.known.Prepared = nil, false }) // Its volumes have to be mounted again.
	w.poke()
}

// hasRunningContainers reports whether a container was running when the runtime was last queried, or is being started.
func (w *worker) hasRunningContainers() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.runs || len(w.known.Starting) > 0
}
