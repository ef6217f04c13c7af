package cluster

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"
)

// ResizeDeferred reports whether the pod's node has put off an in-place resize. It does not decode a row.
func (p *Pod) ResizeDeferred() bool {
	if p.row != nil {
		return resource.IsPodResizeDeferred(p.row.Template)
	}
	return resource.IsPodResizeDeferred(p.Pod)
}

// BeforeResize returns a copy of a pod with a deferred resize that requests only what its node has granted.
func (p *Pod) BeforeResize() *Pod {
	pod := *p.Whole()
	pod.Status.Conditions = slices.Clone(pod.Status.Conditions)
	for i := range pod.Status.Conditions {
		if c := &pod.Status.Conditions[i]; c.Type == corev1.PodResizePending {
			c.Reason = corev1.PodReasonInfeasible // The sum of the requests then ignores the spec.
		}
	}
	return NewPod(&pod)
}
