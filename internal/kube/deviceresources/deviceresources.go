// Package deviceresources reads and writes the pod status field that records which node resources, such as CPU and
// memory, a pod's devices take. Kubernetes 1.38 replaces that field, so no other package should name it.
package deviceresources

import (
	"encoding/json"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/component-helpers/resource"
)

// ProtobufField is the number of the field in PodStatus.
const ProtobufField = 21

// Claim has the node resources that the devices of one ResourceClaim take.
type Claim struct {
	Name string
	// Containers are the names of the containers that use the claim.
	Containers []string
	// Mapped are the resources that the devices stand for.
	Mapped v1.ResourceList
	// PerPod and PerContainer are the devices' overhead.
	PerPod, PerContainer v1.ResourceList
}

// Present reports whether the pod's status has device resources.
func Present(pod *v1.Pod) bool { return len(pod.Status.NodeAllocatableResourceClaimStatuses) > 0 }

// Copy makes to share the device resources of from.
func Copy(to, from *v1.PodStatus) {
	to.NodeAllocatableResourceClaimStatuses = from.NodeAllocatableResourceClaimStatuses
}

// Include returns options with which upstream's sums include the device resources.
func Include(options resource.PodResourcesOptions) resource.PodResourcesOptions {
	options.UseDRANodeAllocatableResourceClaimStatus = true
	return options
}

// ContainerLimits returns the amounts by which devices raise the limits of a container.
func ContainerLimits(pod *v1.Pod, container string) v1.ResourceList {
	return resource.GetContainerDRAAllocations(pod, container)
}

// With returns a shallow copy of the pod whose status has the resources of these claims, and of no others.
func With(pod *v1.Pod, claims []Claim) *v1.Pod {
	var statuses []v1.NodeAllocatableResourceClaimStatus
	for _, claim := range claims {
		statuses = append(statuses, claim.status())
	}
	copied := *pod
	copied.Status.NodeAllocatableResourceClaimStatuses = statuses
	return &copied
}

func (c Claim) status() v1.NodeAllocatableResourceClaimStatus {
	status := v1.NodeAllocatableResourceClaimStatus{ResourceClaimName: c.Name, Containers: c.Containers}
	for _, name := range slices.Sorted(maps.Keys(c.Mapped)) {
		status.Mapping = append(status.Mapping, v1.NodeAllocatableMappedResources{Name: name, Quantity: lookup(c.Mapped, name)})
	}
	overheads := slices.AppendSeq(slices.Collect(maps.Keys(c.PerPod)), maps.Keys(c.PerContainer))
	slices.Sort(overheads)
	for _, name := range slices.Compact(overheads) {
		status.Overhead = append(status.Overhead, v1.NodeAllocatableOverheadResources{
			Name: name, PerPod: lookup(c.PerPod, name), PerContainer: lookup(c.PerContainer, name),
		})
	}
	return status
}

func lookup(list v1.ResourceList, name v1.ResourceName) *apiresource.Quantity {
	if quantity, ok := list[name]; ok {
		return &quantity
	}
	return nil
}

// MergePatch returns a JSON merge patch for the status subresource that stores the pod's device resources, or clears them
// if it has none. The patch fails for another pod of the same name.
func MergePatch(pod *v1.Pod) ([]byte, error) {
	var patch struct {
		Metadata struct {
			UID types.UID `json:"uid"`
		} `json:"metadata"`
		Status struct {
			Claims []v1.NodeAllocatableResourceClaimStatus `json:"nodeAllocatableResourceClaimStatuses"`
		} `json:"status"`
	}
	patch.Metadata.UID = pod.UID
	// The API server keeps the old value for null, and clears it only for an empty list.
	patch.Status.Claims = append([]v1.NodeAllocatableResourceClaimStatus{}, pod.Status.NodeAllocatableResourceClaimStatuses...)
	return json.Marshal(patch)
}
