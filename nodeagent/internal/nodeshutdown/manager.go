// Package nodeshutdown implements graceful node shutdown: it stops pods in priority order before the host powers off.
package nodeshutdown

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	corehelper "k8s.io/component-helpers/scheduling/corev1"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	// minTimePerPriority is reserved for each higher priority while lower-priority pods stop, if the total time allows.
	minTimePerPriority = 10 * time.Second
	// statusFlushTimeout limits how long the shutdown waits for the final pod statuses to reach the API server.
	statusFlushTimeout = 2 * time.Second
	// adoptionTime lets new workers read the state of their containers.
	adoptionTime = time.Second
)

var errShuttingDown = errors.New("node is shutting down")

// Worker controls one pod.
type Worker interface {
	UID() types.UID
	// StopForShutdown begins to stop the pod's containers, with a grace period of at most within.
	StopForShutdown(within time.Duration)
	// UnmountWhenStopped unmounts the pod's volumes if its containers stop before the deadline.
	UnmountWhenStopped(ctx context.Context, deadline time.Time) error
	// ResumeAfterShutdown lets the pod run again, unless it has failed.
	ResumeAfterShutdown()
}

// Config has the dependencies of a Manager. All fields are required.
type Config struct {
	EachWorker  func(func(Worker))
	Pod         func(types.UID) *v1.Pod // returns nil for an orphaned pod
	PodsKnown   func() bool             // false until the running pods have workers
	SetNotReady func(reason error)      // a nil reason clears the condition
	FlushStatus func(context.Context, types.UID) error
	NodeEvent   func(eventType, reason, message string)
	Logger      *slog.Logger
}

// Manager runs and cancels the graceful shutdown of one node.
type Manager struct {
	cfg        Config
	inProgress atomic.Bool
	mu         sync.Mutex // orders the stopping of pods and Cancel
}

// New returns a Manager with no shutdown in progress.
func New(cfg Config) *Manager { return &Manager{cfg: cfg} }

// InProgress reports whether the node is shutting down, in which case new pods must not start. It does not block.
func (m *Manager) InProgress() bool { return m.inProgress.Load() }

// Shutdown stops all pods within the given time, lowest priority first. Each priority is one stage, which starts when
// the pods of the previous stage have stopped and their volumes are unmounted. The node stays NotReady until Cancel.
func (m *Manager) Shutdown(ctx context.Context, within time.Duration) {
	end := time.Now().Add(within)
	m.cfg.Logger.Info("node is shutting down; stopping pods in priority order", "within", within)
	m.inProgress.Store(true)
	m.cfg.SetNotReady(errShuttingDown)
	m.cfg.NodeEvent(v1.EventTypeNormal, "Shutdown", "Node is shutting down; stopping pods in priority order")
	m.stopByPriority(ctx, end, func(*v1.Pod) bool { return true }, func(Worker, error) {}) // The workers log their failures.
	if ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusFlushTimeout)
	defer cancel()
	m.cfg.EachWorker(func(w Worker) { _ = m.cfg.FlushStatus(ctx, w.UID()) }) // The API server may already be down.
	m.cfg.Logger.Info("node is shutting down; pods have stopped")
}

// StopPods stops the selected pods like Shutdown, but leaves the node Ready. It may still be running when Cancel is
// called, provided that ctx has ended.
func (m *Manager) StopPods(ctx context.Context, within time.Duration, selected func(*v1.Pod) bool) error {
	end := time.Now().Add(within)
	// Just after a restart of noded, running pods would be taken for new ones, and stopped without their grace period.
	for known := m.cfg.PodsKnown(); !known; {
		known = m.cfg.PodsKnown()
		if !delay.Sleep(ctx, adoptionTime) {
			return ctx.Err()
		}
	}
	m.unlessCancelled(ctx, func() { m.inProgress.Store(true) })
	var failures atomic.Int32
	var first error
	m.stopByPriority(ctx, end, selected, func(w Worker, err error) {
		if pod := m.cfg.Pod(w.UID()); pod != nil && failures.Add(1) == 1 {
			first = fmt.Errorf("pod %s/%s: %w", pod.Namespace, pod.Name, err)
		}
	})
	if n := failures.Load(); n > 1 {
		return fmt.Errorf("%d pods did not stop cleanly, such as %w", n, first)
	}
	return first
}

func (m *Manager) stopByPriority(ctx context.Context, end time.Time, selected func(*v1.Pod) bool, failed func(Worker, error)) {
	stages := map[int32][]Worker{}
	var priorities []int32
	m.cfg.EachWorker(func(w Worker) {
		p := m.cfg.Pod(w.UID())
		if !selected(p) {
			return
		}
		priority := int32(math.MinInt32) // Orphaned pods stop first.
		if p != nil {
			priority = corehelper.PodPriority(p)
		}
		stages[priority] = append(stages[priority], w)
		priorities = append(priorities, priority)
	})
	slices.Sort(priorities)
	priorities = slices.Compact(priorities)
	for i, priority := range priorities {
		left, laterStages := time.Until(end), time.Duration(len(priorities)-1-i)
		stageTime := max(left-laterStages*minTimePerPriority, left/(laterStages+1))
		deadline := time.Now().Add(stageTime + pods.LastGrace) // The runtime needs a moment after the kill.
		var stage sync.WaitGroup
		m.unlessCancelled(ctx, func() {
			for _, w := range stages[priority] {
				w.StopForShutdown(stageTime)
				stage.Go(func() {
					if err := w.UnmountWhenStopped(ctx, deadline); err != nil {
						failed(w, err)
					} else if time.Until(deadline) < pods.LastGrace+time.Second { // The runtime's grace period is in whole seconds.
						failed(w, fmt.Errorf("it used all of its %v, and was probably killed", stageTime.Round(time.Second)))
					}
				})
			}
		})
		stage.Wait()
	}
}

// unlessCancelled makes sure that f does not take effect after Cancel.
func (m *Manager) unlessCancelled(ctx context.Context, f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if ctx.Err() == nil {
		f()
	}
}

// Cancel lets pods run again after a shutdown was cancelled.
func (m *Manager) Cancel() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cfg.Logger.Info("node shutdown was cancelled; restarting pods")
	m.inProgress.Store(false)
	m.cfg.SetNotReady(nil)
	m.cfg.EachWorker(Worker.ResumeAfterShutdown)
}
