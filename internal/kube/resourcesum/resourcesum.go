// Package resourcesum adds up a pod's requests or limits without modifying the pod.
//
// Upstream's helpers add the overhead to a shallow copy of a pod-level quantity. If that quantity is held as a decimal,
// as 1.5Gi is, each call increases it in the pod, which is usually shared with a cache.
package resourcesum

import (
	v1 "k8s.io/api/core/v1"
	"k8s.io/component-helpers/resource"
)

// Requests returns the result of upstream's PodRequests.
func Requests(pod *v1.Pod, options resource.PodResourcesOptions) v1.ResourceList {
	return resource.PodRequests(copyIfAffected(pod), options)
}

// Limits returns the result of upstream's PodLimits.
func Limits(pod *v1.Pod, options resource.PodResourcesOptions) v1.ResourceList {
	return resource.PodLimits(copyIfAffected(pod), options)
}

func copyIfAffected(pod *v1.Pod) *v1.Pod {
	if pod.Spec.Resources != nil && pod.Spec.Overhead != nil {
		return pod.DeepCopy()
	}
	return pod
}
