package scheduling

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// syncResize keeps a bound pod in the queue while its resize is deferred. The scheduler only preempts for such a pod; the
// node grants the resize. old may be nil. The caller holds the lock.
func (s *Scheduler) syncResize(p, old *podtable.Row) {
	if !resource.IsPodResizeDeferred(p.Template) {
		if old != nil && resource.IsPodResizeDeferred(old.Template) {
			s.queue.remove(p.UID)
			// It may have got the room that another resize was counting on.
			s.tell(plugin.Change{Kind: plugin.ResizeChanged, Node: s.cluster.Get(p.NodeName)})
		}
		return
	}
	if prof := s.profiles[p.Template.Spec.SchedulerName]; prof == nil || !prof.Preempts || prof.IgnoresResizes || p.DeletionTimestamp != nil {
		s.queue.remove(p.UID)
		return
	}
	s.queue.set(cluster.NewPod(p.Pod()), time.Now())
	s.kick()
}

// preemptForResize decides on a deferred resize, which then waits for the next change on its node. The caller holds the
// lock.
func (p *placer) preemptForResize(ctx context.Context, e *pending) action {
	pod := e.pod
	p.refreshBudgets()
	victims, refusal := p.engine.PreemptForResize(pod, p.profiles[pod.Spec.SchedulerName])
	p.queue.refuse(e, string(pod.UID), []plugin.Filter{ownNodeChanges{}}, time.Now())
	if refusal == nil {
		return action{then: func() {}}
	}
	p.metrics.preempts.Inc()
	return action{then: func() {
		if victims != nil {
			p.evict(ctx, e, pod, victims, pod.Spec.NodeName, nil)
		}
		p.recorder.Event(pod.Pod, corev1.EventTypeWarning, "FailedScheduling", shortened("cannot resize the pod in place: "+refusal.String()))
	}}
}

// ownNodeChanges tells the queue to wake a deferred resize after any change on its node. Unlike for a pending pod, a loss of
// room matters too, because it can make preemption necessary.
type ownNodeChanges struct{}

func (ownNodeChanges) Name() string { return "DeferredPodScheduling" }

func (ownNodeChanges) Wakes() plugin.Event { return plugin.AnyEvent }

func (ownNodeChanges) Prepare(*cluster.Pod, plugin.View) (*plugin.Check, *plugin.Reason) {
	return nil, nil
}

func (ownNodeChanges) Helps(p *cluster.Pod, c plugin.Change) bool {
	return c.Node != nil && c.Node.Name == p.Spec.NodeName
}
