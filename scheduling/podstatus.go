package scheduling

import (
	"context"
	"slices"

	corev1 "k8s.io/api/core/v1"
)

// reportUnschedulable reports why a pod is pending, in an event and in its PodScheduled condition.
// reason is Unschedulable if the pod fits nowhere, and SchedulerError if a step failed.
func (p *placer) reportUnschedulable(ctx context.Context, e *pending, reason, why string) {
	p.mu.Lock()
	pod := e.pod.Pod
	p.mu.Unlock()
	p.recorder.Event(pod, corev1.EventTypeWarning, "FailedScheduling", shortened(why))
	p.writeStatus(ctx, e, &corev1.PodCondition{Reason: reason, Message: why})
}

// writeStatus brings the status of a pending pod up to date: its nominated node, and the
// reason and message of its PodScheduled condition unless condition is nil. Nothing is
// written for a pod that has been placed or deleted since the decision.
func (p *placer) writeStatus(ctx context.Context, e *pending, condition *corev1.PodCondition) {
	e.nomination.writeMu.Lock()
	defer e.nomination.writeMu.Unlock()

	p.mu.Lock()
	pod, status := e.pod.Pod, map[string]any{}
	if p.queue.byUID[pod.UID] != e || p.cluster.Counted(pod.UID) {
		p.mu.Unlock()
		return
	}
	node := p.cluster.NominatedOn(pod.UID)
	nominates := e.nomination.recordPendingWrite(node)
	p.mu.Unlock()

	if nominates {
		status["nominatedNodeName"] = node
	}
	if condition != nil && !slices.ContainsFunc(pod.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodScheduled && c.Status == corev1.ConditionFalse && c.Reason == condition.Reason &&
			c.Message == condition.Message && c.ObservedGeneration == pod.Generation
	}) {
		status["conditions"] = []map[string]any{{
			"type": corev1.PodScheduled, "status": corev1.ConditionFalse, "reason": condition.Reason, "message": condition.Message,
			"lastTransitionTime": since(pod, corev1.PodScheduled, corev1.ConditionFalse), "observedGeneration": pod.Generation,
		}}
	}
	if len(status) > 0 && !p.patchStatus(ctx, pod, status) && nominates {
		p.mu.Lock()
		e.nomination.lastWriteFailed = true
		p.mu.Unlock()
	}
}
