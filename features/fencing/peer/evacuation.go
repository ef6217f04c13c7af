package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"k8s.io/client-go/util/workqueue"
)

const (
	parallelDeletions = 16
	// A controller whose template names the node recreates each deleted pod there, so later rounds of deletions slow down.
	firstDeletionPause = 100 * time.Millisecond
	maxDeletionPause   = time.Minute
)

// deletionReason is the reason of the conditions and the Event of a pod that fencing deletes.
const deletionReason = "DeletionByFencing"

// errDeletionRejected is for a pod that has finished. A node never starts such a pod, so it need not delay a new lease.
var errDeletionRejected = errors.New("the API server rejected the deletion")

type evacuationProgress struct {
	markedNotReady bool
	// deleted holds the pods of the last round.
	deleted   sets.Set[types.UID]
	pause     time.Duration
	nextRound time.Time
}

// evacuate marks a fenced Node and deletes its fenced pods, including those that are bound to it later.
func (c *controller) evacuate(ctx context.Context, n nodeLease, p *evacuationProgress) error {
	c.watchPods()
	// The taint comes first, so that the replacements are scheduled elsewhere. If a step fails, the others still run: the
	// cause may be an admission webhook whose pod is on this node.
	err := errors.Join(c.updateNode(ctx, n.node), c.deleteOrPlan(ctx, n, p))
	if !p.markedNotReady {
		markErr := c.markNotReady(ctx, n.node.Name)
		p.markedNotReady, err = markErr == nil, errors.Join(err, markErr)
	}
	return err
}

// deleteOrPlan deletes the pods that the record lists. If it lists none, it records the pods for the next round.
func (c *controller) deleteOrPlan(ctx context.Context, n nodeLease, p *evacuationProgress) error {
	if len(n.Pods) > 0 {
		errs := make([]error, len(n.Pods))
		workqueue.ParallelizeUntil(ctx, parallelDeletions, len(n.Pods), func(i int) { errs[i] = c.deletePod(ctx, n.Pods[i]) })
		deleted := sets.New[types.UID]()
		for i, pod := range n.Pods {
			if errors.Is(errs[i], errDeletionRejected) {
				c.cfg.Log.Warn("cannot delete a failed pod of a fenced node; retrying later", "node", n.node.Name, "error", errs[i])
				errs[i] = nil
			} else {
				deleted.Insert(pod.UID)
			}
		}
		if err := errors.Join(append(errs, ctx.Err())...); err != nil {
			return err
		}
		p.deleted = deleted
		p.pause = min(max(2*p.pause, firstDeletionPause), maxDeletionPause)
		p.nextRound = time.Now().Add(p.pause)
		c.queue.AddAfter(n.node.Name, p.pause)
		n.Pods, n.Lease.Deleting = nil, nil
		return c.write(ctx, n)
	}
	if wait := time.Until(p.nextRound); wait > 0 {
		c.queue.AddAfter(n.node.Name, wait)
		return nil
	}
	planned := planEvacuation(n.record, c.kube.workloadsOn(n.node.Name), p.deleted)
	if len(planned.Pods) == 0 && slices.Equal(planned.ReleasedVolumes, n.ReleasedVolumes) {
		return nil
	}
	n.record = planned
	c.queue.Add(n.node.Name)
	return c.write(ctx, n)
}

// deletePod marks a pod as failed, which removes it from its Services and lets a Job count it, and force-deletes it.
func (c *controller) deletePod(ctx context.Context, ref podRef) error {
	pods := c.kube.client.CoreV1().Pods(ref.Namespace)
	pod, err := pods.Get(ctx, ref.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || err == nil && pod.UID != ref.UID {
		return nil
	}
	if err == nil && !finished(pod) {
		err = c.markPodFailed(ctx, pod)
	}
	if err == nil {
		err = pods.Delete(ctx, ref.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: metav1.NewUIDPreconditions(string(ref.UID))})
		if apierrors.IsConflict(err) { // Its controller has already replaced the failed pod.
			return nil
		}
		// These are the answers of admission policies and webhooks, including a webhook that is down.
		if apierrors.IsForbidden(err) || apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) || apierrors.IsInternalError(err) {
			err = fmt.Errorf("%w: %w", errDeletionRejected, err)
		}
	}
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete pod %s/%s: %w", ref.Namespace, ref.Name, err)
	}
	return nil
}

func (c *controller) markPodFailed(ctx context.Context, pod *corev1.Pod) error {
	message := fmt.Sprintf("The pod is deleted, because node %s is fenced", pod.Spec.NodeName)
	condition := func(t corev1.PodConditionType, status corev1.ConditionStatus) corev1.PodCondition {
		return corev1.PodCondition{Type: t, Status: status, Reason: deletionReason, Message: message, LastTransitionTime: metav1.Now(), ObservedGeneration: pod.Generation}
	}
	patch, err := json.Marshal(map[string]any{
		"metadata": map[string]any{"uid": pod.UID},
		"status": map[string]any{
			"phase":      corev1.PodFailed,
			"conditions": []corev1.PodCondition{condition(corev1.DisruptionTarget, corev1.ConditionTrue), condition(corev1.PodReady, corev1.ConditionFalse)},
		},
	})
	if err != nil {
		return err
	}
	if _, err := c.kube.client.CoreV1().Pods(pod.Namespace).Patch(ctx, pod.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status"); err != nil {
		return err
	}
	c.metrics.deletedPods.Inc()
	c.recorder.Event(pod, corev1.EventTypeWarning, deletionReason, message)
	return nil
}
