package autoscaler

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	resourcehelpers "k8s.io/component-helpers/resource"

	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
)

// requestedShares returns the fraction of each of a node's allocatable resources that the pods request.
func requestedShares(node *corev1.Node, pods []*corev1.Pod) map[corev1.ResourceName]float64 {
	shares := map[corev1.ResourceName]float64{}
	for _, pod := range pods {
		for name, request := range resourcesum.Requests(pod, resourcehelpers.PodResourcesOptions{UseStatusResources: true}) {
			shares[name] += float64(request.MilliValue())
		}
	}
	for name := range shares {
		allocatable := node.Status.Allocatable[name]
		shares[name] /= float64(max(1, allocatable.MilliValue()))
	}
	return shares
}

// gpuResource returns the name under which a device plugin offers GPUs, or "".
func gpuResource(allocatable corev1.ResourceList) corev1.ResourceName {
	for _, name := range slices.Sorted(maps.Keys(allocatable)) {
		isGPU := strings.HasSuffix(string(name), "/gpu") || name == "gpu.intel.com/i915" || name == "gpu.intel.com/xe"
		if quantity := allocatable[name]; isGPU && !quantity.IsZero() {
			return name
		}
	}
	return ""
}

// utilization is the requested share of the resource that decides whether a node is underused.
type utilization struct {
	resource         corev1.ResourceName
	share, threshold float64
}

// utilizationOf considers only the GPUs of a node that has any, and otherwise the larger of CPU and memory.
func (s settings) utilizationOf(node *corev1.Node, pods []*corev1.Pod) utilization {
	shares := requestedShares(node, pods)
	if gpu := gpuResource(node.Status.Allocatable); gpu != "" {
		return utilization{gpu, shares[gpu], s.gpuUtilizationThreshold}
	}
	name := corev1.ResourceCPU
	if shares[corev1.ResourceMemory] > shares[name] {
		name = corev1.ResourceMemory
	}
	return utilization{name, shares[name], s.utilizationThreshold}
}
