package dynamicresources

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/component-helpers/nodedeclaredfeatures/features/draoptionalnodeoperations"
	"k8s.io/dynamic-resource-allocation/cel"
	"k8s.io/dynamic-resource-allocation/structured"

	"github.com/tripod-cluster/tripod/scheduling/plugin"
)

// WithGates returns a copy of the plugin that follows the feature gates.
func (f *Plugin) WithGates(gates plugin.Gates) *Plugin {
	gated := *f
	gated.gates, gated.compiled = gates, newSelectorCache(gates)
	return &gated
}

// allocatorFeatures returns the gated features, and those that kube-scheduler enables by default.
func allocatorFeatures(gates plugin.Gates) structured.Features {
	return structured.Features{
		AdminAccess: true, PrioritizedList: true, PartitionableDevices: true, DeviceTaints: true, DeviceBindingAndStatus: true,
		ConsumableCapacity: true, FractionalCapacityRange: true,
		ListTypeAttributes: gates.ListTypeAttributes, OptionalNodeOperations: gates.OptionalNodeOperations,
	}
}

func newSelectorCache(gates plugin.Gates) *cel.Cache {
	return cel.NewCache(64, cel.Features{EnableConsumableCapacity: true, EnableListTypeAttributes: gates.ListTypeAttributes})
}

// supportsAllocation reports whether the node's agent can skip the operations that the allocation tells it to skip. The
// allocator checks this only for new allocations.
func supportsAllocation(node *corev1.Node, allocation *resourcev1.AllocationResult) bool {
	skips := func(r resourcev1.DeviceRequestAllocationResult) bool { return len(r.SkipNodeOperations) > 0 }
	return !slices.ContainsFunc(allocation.Devices.Results, skips) ||
		slices.Contains(node.Status.DeclaredFeatures, draoptionalnodeoperations.Feature.Name())
}
