package pods

import (
	"slices"

	v1 "k8s.io/api/core/v1"
	resourcehelper "k8s.io/component-helpers/resource"
)

// The devices of a ResourceClaim can take CPU, memory and huge pages from the node. The scheduler records the amounts in
// the pod's status before it binds the pod, and only this file reads them.

// SumOptions returns the options with which the node adds up a pod's resources, so that its claims count.
func SumOptions() resourcehelper.PodResourcesOptions {
	return resourcehelper.PodResourcesOptions{UseDRANodeAllocatableResourceClaimStatus: true}
}

// SumOptionsWithoutOverhead is SumOptions without the overhead of the pod's RuntimeClass.
func SumOptionsWithoutOverhead() resourcehelper.PodResourcesOptions {
	options := SumOptions()
	options.ExcludeOverhead = true
	return options
}

// ClaimedResources returns what a container can use through its claims, in addition to its own limits. A claim counts
// in full for each container that shares it.
func ClaimedResources(pod *v1.Pod, container string) v1.ResourceList {
	if len(pod.Status.NodeAllocatableResourceClaimStatuses) == 0 {
		return nil
	}
	return resourcehelper.GetContainerDRAAllocations(pod, container)
}

// ClaimedMemoryShare returns a container's share in bytes of the memory of its claims. The containers that share a
// claim have equal parts of it.
func ClaimedMemoryShare(pod *v1.Pod, container string) (bytes int64) {
	for _, claim := range pod.Status.NodeAllocatableResourceClaimStatuses {
		if !slices.Contains(claim.Containers, container) {
			continue
		}
		var shared int64
		for _, mapped := range claim.Mapping {
			if mapped.Name == v1.ResourceMemory && mapped.Quantity != nil {
				shared += mapped.Quantity.Value()
			}
		}
		for _, overhead := range claim.Overhead {
			if overhead.Name == v1.ResourceMemory && overhead.PerPod != nil {
				shared += overhead.PerPod.Value()
			}
			if overhead.Name == v1.ResourceMemory && overhead.PerContainer != nil {
				bytes += overhead.PerContainer.Value()
			}
		}
		bytes += shared / int64(len(claim.Containers))
	}
	return bytes
}

// EnforcedLimits returns the limits of a container's cgroup: those of Resources, with its claims added to the limits that
// the container has itself.
func EnforcedLimits(pod *v1.Pod, c *v1.Container) v1.ResourceList {
	limits, claimed := Resources(pod, c).Limits, ClaimedResources(pod, c.Name)
	if len(claimed) == 0 {
		return limits
	}
	limits = limits.DeepCopy()
	for name, amount := range claimed {
		if own := c.Resources.Limits[name]; !own.IsZero() {
			sum := limits[name]
			sum.Add(amount)
			limits[name] = sum
		}
	}
	return limits
}
