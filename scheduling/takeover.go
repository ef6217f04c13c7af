package scheduling

import (
	"context"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// stopGrace is how long requests that were sent before the end of Run may take. A peer that has lost its quorum gets no
// answer, and must stop long before bindTimeout.
const stopGrace = 3 * time.Second

// maxPreparedKeys limits prepareSelectorKeys, because each new key costs a pass over all pods.
const maxPreparedKeys = 32

// AwaitIdle returns when the scheduler is running, has tried every pod that is ready and has finished its bindings, or when
// ctx ends.
func (s *Scheduler) AwaitIdle(ctx context.Context) {
	s.await(ctx, func() bool { return s.running && s.queue.counts[ready]+s.queue.counts[flying] == 0 })
}

// AwaitRunning returns when the scheduler has read its caches and places pods, or when ctx ends.
func (s *Scheduler) AwaitRunning(ctx context.Context) {
	s.await(ctx, func() bool { return s.running })
}

// await polls condition, which it calls with the lock held.
func (s *Scheduler) await(ctx context.Context, condition func() bool) {
	for ctx.Err() == nil {
		s.mu.Lock()
		met := condition()
		s.mu.Unlock()
		if met {
			return
		}
		time.Sleep(2 * time.Millisecond)
	}
}

// prepareSelectorKeys groups the pods by the label keys that a workload or Service selects. Default spreading needs that,
// and would otherwise do it while the first pods of a term wait.
func (s *Scheduler) prepareSelectorKeys(object any) {
	var selector map[string]string
	switch o := object.(type) {
	case *corev1.Service:
		selector = o.Spec.Selector
	case *corev1.ReplicationController:
		selector = o.Spec.Selector
	case *appsv1.ReplicaSet:
		if o.Spec.Selector != nil {
			selector = o.Spec.Selector.MatchLabels
		}
	case *appsv1.StatefulSet:
		if o.Spec.Selector != nil {
			selector = o.Spec.Selector.MatchLabels
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var keys []string
	for key := range selector {
		if !s.running && !s.preparedKeys[key] && len(s.preparedKeys) < maxPreparedKeys {
			s.preparedKeys[key] = true
			keys = append(keys, key)
		}
	}
	s.cluster.LookAt(keys...)
}

// withStopGrace returns a context that ends stopGrace after ctx.
func withStopGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(stopGrace, cancel) })
	return extended, cancel
}
