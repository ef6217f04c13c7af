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

// holdsClaims reports whether a pod has ResourceClaims that may still be prepared. Its terminal phase must wait for them,
// because once the cluster sees a terminal phase, it allocates the pod's devices to other pods.
func holdsClaims(in pods.Input) bool {
	return !in.Cleaned && (len(in.Pod.Spec.ResourceClaims) > 0 || in.Pod.Status.ExtendedResourceClaimStatus != nil)
}
