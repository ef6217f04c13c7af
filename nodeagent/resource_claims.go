package nodeagent

import (
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// withoutDRARequests returns the pod without the extended resource requests that the scheduler satisfied with a
// ResourceClaim. They do not count against the Node's allocatable resources.
func withoutDRARequests(pod *v1.Pod) *v1.Pod {
	claim := pod.Status.ExtendedResourceClaimStatus
	if claim == nil {
		return pod
	}
	without := func(containers []v1.Container) []v1.Container {
		containers = slices.Clone(containers)
		for i := range containers {
			c := &containers[i]
			c.Resources.Requests = maps.Clone(c.Resources.Requests)
			for _, m := range claim.RequestMappings {
				if m.ContainerName == c.Name {
					delete(c.Resources.Requests, v1.ResourceName(m.ResourceName))
				}
			}
		}
		return containers
	}
	p := *pod
	p.Spec.InitContainers, p.Spec.Containers = without(pod.Spec.InitContainers), without(pod.Spec.Containers)
	return &p
}

// phaseToReport delays the terminal phase of a pod with ResourceClaims until they are unprepared. Once the cluster sees
// a terminal phase, it allocates the pod's devices to other pods.
func phaseToReport(in pods.Input, phase v1.PodPhase) v1.PodPhase {
	claims := len(in.Pod.Spec.ResourceClaims) > 0 || in.Pod.Status.ExtendedResourceClaimStatus != nil
	if claims && !in.Cleaned && (phase == v1.PodSucceeded || phase == v1.PodFailed) {
		return in.Pod.Status.Phase
	}
	return phase
}
