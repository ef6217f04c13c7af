package dynamicresources

import (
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
		ListTypeAttributes: gates.ListTypeAttributes,
	}
}

func newSelectorCache(gates plugin.Gates) *cel.Cache {
	return cel.NewCache(64, cel.Features{EnableConsumableCapacity: true, EnableListTypeAttributes: gates.ListTypeAttributes})
}
