package scheduling

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// bindTimeout bounds one request of a binding.
const bindTimeout = 30 * time.Second

// placer is one run of the loop.
type placer struct {
	*Scheduler
	writes   context.Context // for bindings and their rollback; it ends stopGrace after the run
	recorder record.EventRecorder
	slots    chan struct{} // one for each request under way
	flight   sync.WaitGroup
}

// placeReady places every pod that is ready, of those about which extenders are
// asked or of the others, and returns when to look again.
func (p *placer) placeReady(ctx context.Context, asks bool) time.Time {
	decide := p.placeOne
	if asks {
		decide = p.consult
	}
	for {
		p.mu.Lock()
		p.last = time.Now()
		next := p.queue.due(p.last)
		e := p.queue.pop(asks, p.last)
		if e == nil || ctx.Err() != nil {
			p.mu.Unlock()
			return next
		}
		act := decide(ctx, e)
		p.mu.Unlock()
		if act.first != nil { // it may wait for minutes: not in a slot
			p.flight.Go(func() {
				if act.first() {
					p.slots <- struct{}{}
					defer func() { <-p.slots }()
					act.then()
				}
			})
			continue
		}
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return time.Time{}
		}
		p.flight.Go(func() {
			defer func() { <-p.slots }()
			act.then()
		})
	}
}

// action is what follows a decision: first, where it is set, says whether then is
// to be done.
type action struct {
	first func() bool
	then  func()
}

// placeOne decides on a pod, and returns what is to be told to the API. Its caller
// has the lock.
func (p *placer) placeOne(ctx context.Context, e *pending) action {
	if e.resize {
		return p.preemptForResize(ctx, e)
	}
	pod := e.pod
	prof := p.profiles[pod.Spec.SchedulerName]
	d := p.engine.Decide(pod, prof)
	if d.Node != nil {
		return p.take(ctx, e, prof, d.Node)
	}
	free := p.free(pod, prof)
	var victims *engine.Victims
	if free == nil && prof.Preempts {
		p.metrics.preempts.Inc()
		p.refreshBudgets()
		victims = p.engine.Preempt(pod, prof, d.Refusal)
	}
	return p.refuse(ctx, e, prof, d.Refusal, free, victims)
}

// take places a pod on the node that was chosen. Its caller has the lock.
func (p *placer) take(ctx context.Context, e *pending, prof *engine.Profile, n *cluster.Node) action {
	pod, node := e.pod, n.Name
	p.metrics.decided(time.Since(e.tried))
	held, err := p.reserve(pod, n, prof)
	if err != nil {
		return p.failed(ctx, e, err)
	}
	nominated := p.cluster.NominatedOn(pod.UID)
	p.cluster.Nominate(pod, "")
	p.cluster.Assume(plugin.Amended(pod, held), node)
	p.queue.placed(e, time.Now())
	if nominated != node {
		p.releaseReservation(nominated)
	}
	act := action{then: func() { p.bind(e, pod, node, held) }}
	if len(held) > 0 {
		act.first = func() bool { return p.commit(ctx, e, held) }
	}
	return act
}

// failed has a pod tried again after a pause, as something went wrong. Its caller
// has the lock.
func (p *placer) failed(ctx context.Context, e *pending, err error) action {
	p.metrics.failed(e, time.Now())
	p.queue.retry(e, time.Now())
	return action{then: func() { p.reportUnschedulable(ctx, e, corev1.PodReasonSchedulerError, err.Error()) }}
}

// refuse puts a pod aside that fits nowhere until something changes: what free
// gives up, or that its victims go; both may be nil. Its caller has the lock.
func (p *placer) refuse(ctx context.Context, e *pending, prof *engine.Profile, r *engine.Refusal, free func(context.Context), victims *engine.Victims) action {
	pod := e.pod
	now := time.Now()
	p.metrics.decided(now.Sub(e.tried))
	p.metrics.refused(e, r.Plugins, now)
	var by []plugin.Filter
	for _, f := range prof.Filters {
		if slices.Contains(r.Plugins, f.Name()) {
			by = append(by, f)
		}
	}
	var cleared []*pending
	var promised string
	switch {
	case victims != nil:
		promised = victims.Node.Name // read here: the node may change when the lock is gone
		cleared = p.nominateOnNode(pod, victims.Node)
	case !p.engine.AwaitsVictims(pod, prof):
		// Preemption cannot help any more, so the pod must not keep room from the others.
		p.setNomination(pod, "")
	case p.cfg.Profiles.Gates.NodeAllocatableResources:
		// A new scheduler may have read the nomination before the pod's node and devices.
		p.setNomination(pod, p.cluster.NominatedOn(pod.UID))
	}
	shape := p.engine.ShapeOf(pod, prof)
	p.queue.refuse(e, shape, by, now)
	if victims != nil {
		p.queue.preempted(shape, now)
	}
	why := r.String()
	return action{then: func() {
		if free != nil {
			free(ctx)
		}
		if victims != nil {
			p.evict(ctx, e, pod, victims, promised, cleared)
		}
		p.reportUnschedulable(ctx, e, corev1.PodReasonUnschedulable, why)
	}}
}

// bind makes the placement known. After the end of the run, it waits for its
// request for up to stopGrace.
func (p *placer) bind(e *pending, pod *cluster.Pod, node string, held []plugin.Reservation) {
	ctx, cancel := context.WithTimeout(p.writes, bindTimeout)
	defer cancel()
	err := p.write(ctx, pod, node)
	unbound := apierrors.IsNotFound(err)
	if err != nil && !unbound {
		// The request may have been carried out although its answer was lost.
		if now, gerr := p.cfg.Client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{}); gerr == nil && now.UID == pod.UID {
			if now.Spec.NodeName != "" {
				err = nil
			}
			unbound = now.Spec.NodeName == ""
		}
	}
	if err == nil {
		p.metrics.bound(e, time.Now())
		p.recorder.Eventf(pod.Pod, corev1.EventTypeNormal, "Scheduled", "Successfully assigned %s/%s to %s", pod.Namespace, pod.Name, node)
		p.mu.Lock()
		p.queue.remove(pod.UID)
		releaseAll(held)
		p.mu.Unlock()
		return
	}
	if unbound {
		p.undo(e, held)
	}
	p.giveUp(e, held)
	if apierrors.IsNotFound(err) {
		return // deleted meanwhile
	}
	p.log.Warn("binding failed; retrying the pod", "pod", pod.Namespace+"/"+pod.Name, "node", node, "error", err)
	p.reportUnschedulable(ctx, e, corev1.PodReasonSchedulerError, fmt.Sprintf("binding to node %s failed: %v", node, err))
}

// write binds the pod, or has the extender do so whose matter it is.
func (p *placer) write(ctx context.Context, pod *cluster.Pod, node string) error {
	for _, x := range p.askers(pod.Pod) {
		if x.BindVerb == "" {
			continue
		}
		err := x.Bind(ctx, pod.Pod, node)
		if err == nil || !x.Ignorable {
			return err
		}
		p.log.Warn("the extender failed to bind the pod; the scheduler binds it instead", "pod", pod.Namespace+"/"+pod.Name, "error", err)
	}
	return p.cfg.Client.CoreV1().Pods(pod.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID},
		Target:     corev1.ObjectReference{Kind: "Node", Name: node},
	}, metav1.CreateOptions{})
}

// since is the transition time of a condition that may hold already.
func since(pod *corev1.Pod, t corev1.PodConditionType, status corev1.ConditionStatus) metav1.Time {
	for _, c := range pod.Status.Conditions {
		if c.Type == t && c.Status == status {
			return c.LastTransitionTime
		}
	}
	return metav1.Now()
}

// longestNote is how long the message of an event may be.
const longestNote = 1024

func shortened(s string) string {
	const dots = " ..."
	if len(s) <= longestNote {
		return s
	}
	return s[:longestNote-len(dots)] + dots
}

// patchStatus changes parts of a pod's status, and says whether it is done or the
// pod is gone.
func (p *placer) patchStatus(ctx context.Context, pod *corev1.Pod, status map[string]any) bool {
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": pod.UID}, "status": status})
	if err != nil {
		p.log.Error("cannot encode the pod's status", "pod", pod.Namespace+"/"+pod.Name, "error", err)
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, bindTimeout)
	defer cancel()
	_, err = p.cfg.Client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if err == nil || apierrors.IsNotFound(err) || apierrors.IsConflict(err) {
		return true // a conflict is of the UID: another pod has the name now
	}
	if ctx.Err() == nil {
		p.log.Warn("cannot write the pod's status", "pod", pod.Namespace+"/"+pod.Name, "error", err)
	}
	return false
}
