package autoscaler

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/controllers/runtime"
)

// maxMinorUpdates limits the Node updates of a scan that change only a reason or the candidate taint. A cluster-wide
// reason changes on all hosts at once, and every node receives each update.
const maxMinorUpdates = 10

// applier carries out plans.
type applier struct {
	runtime.Deps
	machines machine.Client
	metrics  *metrics
	onWrite  func(node string)
	// nextMinor is where the next scan resumes, so that frequent changes on some hosts do not starve the others.
	nextMinor int
	// unplaced holds the last NotTriggerScaleUp message of each pod.
	unplaced map[types.UID]string
}

// applyAll applies the plans of the hosts that are out of service or change their phase, and then some of the others.
func (a *applier) applyAll(ctx context.Context, hosts []*hostPlan, s settings) (errs []error) {
	var urgent, minor []*hostPlan
	first := a.nextMinor
	for i := range hosts {
		index := (first + i) % len(hosts)
		if h := hosts[index]; h.state.Phase != autoscaling.On || h.recorded.Phase != autoscaling.On {
			urgent = append(urgent, h)
		} else if len(minor) < maxMinorUpdates && a.changesNode(h) {
			minor, a.nextMinor = append(minor, h), index+1
		}
	}
	for _, h := range append(urgent, minor...) {
		if err := a.apply(ctx, h, s); err != nil {
			errs = append(errs, fmt.Errorf("node %s: %w", h.node.Name, err))
		}
	}
	return errs
}

func (a *applier) changesNode(h *hostPlan) bool {
	node, err := h.desiredNode(a.Clock.Now())
	return err != nil || !equality.Semantic.DeepEqual(node, h.node)
}

// apply orders its writes so that an interruption errs on the side of a running host: a power-on precedes its record,
// and a power-off follows it.
func (a *applier) apply(ctx context.Context, h *hostPlan, s settings) error {
	if h.power == machine.ActionOn {
		if err := a.requestPower(ctx, h); err != nil {
			return err
		}
		a.report(h)
		return a.updateNode(ctx, h)
	}
	if err := a.updateNode(ctx, h); err != nil {
		return err
	}
	a.report(h)
	if h.power == machine.ActionOff {
		return a.requestPower(ctx, h)
	}
	errs := make([]error, len(h.evict))
	runtime.Parallel(len(h.evict), 16, func(i int) { errs[i] = a.evict(ctx, h.evict[i], s) })
	for _, pod := range h.remove {
		err := a.Client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, deleteOptions(pod, 0))
		if err != nil && !apierrors.IsNotFound(err) {
			errs = append(errs, fmt.Errorf("delete pod %s: %w", podName(pod), err))
		}
	}
	return errors.Join(errs...)
}

// updateNode fails with a conflict if the Node has changed since the plan read it.
func (a *applier) updateNode(ctx context.Context, h *hostPlan) error {
	node, err := h.desiredNode(a.Clock.Now())
	if err != nil || equality.Semantic.DeepEqual(node, h.node) {
		return err
	}
	a.onWrite(node.Name)
	if _, err := a.Client.CoreV1().Nodes().Update(ctx, node, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("record the phase %s: %w", h.state.Phase, err)
	}
	if h.state.Phase != h.recorded.Phase {
		a.Log.Info("the host entered a new phase", "node", node.Name, "phase", h.state.Phase, "reason", h.state.Reason)
	}
	return nil
}

func (a *applier) requestPower(ctx context.Context, h *hostPlan) error {
	a.onWrite(h.node.Name)
	if _, err := a.machines.Submit(ctx, h.node, machine.Request{Action: h.power, Requester: machine.ByAutoscaler, Reason: h.state.Reason}); err != nil {
		return fmt.Errorf("request power %s: %w", h.power, err)
	}
	return nil
}

func (a *applier) evict(ctx context.Context, pod *corev1.Pod, s settings) error {
	// The client would wait and retry for minutes while a disruption budget is not up to date.
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	grace := ptr.Deref(pod.Spec.TerminationGracePeriodSeconds, corev1.DefaultTerminationGracePeriodSeconds)
	err := a.Client.CoreV1().Pods(pod.Namespace).EvictV1(ctx, &policyv1.Eviction{
		ObjectMeta:    metav1.ObjectMeta{Namespace: pod.Namespace, Name: pod.Name},
		DeleteOptions: new(deleteOptions(pod, min(grace, int64(s.maxGraceSeconds)))),
	})
	switch {
	case err == nil:
		a.Recorder.Event(pod, corev1.EventTypeNormal, "ScaleDown", "Evicted so that node "+pod.Spec.NodeName+" can be switched off")
		a.metrics.evictions.WithLabelValues("succeeded").Inc()
	case apierrors.IsNotFound(err), apierrors.IsConflict(err), apierrors.IsTooManyRequests(err), ctx.Err() != nil:
		// The pod is gone, or its disruption budget is used up. The next scan tries again.
	default:
		a.Recorder.Eventf(pod, corev1.EventTypeWarning, "ScaleDownFailed", "Cannot evict the pod: %v", err)
		a.metrics.evictions.WithLabelValues("failed").Inc()
		return fmt.Errorf("evict pod %s: %w", podName(pod), err)
	}
	return nil
}

func deleteOptions(pod *corev1.Pod, graceSeconds int64) metav1.DeleteOptions {
	return metav1.DeleteOptions{GracePeriodSeconds: &graceSeconds, Preconditions: metav1.NewUIDPreconditions(string(pod.UID))}
}
