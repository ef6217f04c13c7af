package plugin

import "k8s.io/component-base/featuregate"

// Gates has the Kubernetes feature gates that change the scheduler's decisions. In the zero value, all are off.
type Gates struct {
	// ListTypeAttributes lets selectors and constraints use device attributes that are lists.
	ListTypeAttributes bool
	// OptionalNodeOperations allows devices whose ResourceSlice has skipNodeOperations.
	OptionalNodeOperations bool
	// NodeAllocatableResources counts the CPU, memory and other node resources that devices take.
	NodeAllocatableResources bool
	// ResizePreemption lets a pod whose in-place resize is deferred preempt pods on its node.
	ResizePreemption bool
}

// ReadGates calls enabled once with the Kubernetes name of each gate.
func ReadGates(enabled func(featuregate.Feature) bool) Gates {
	return Gates{
		ListTypeAttributes:       enabled("DRAListTypeAttributes"),
		OptionalNodeOperations:   enabled("DRAOptionalNodeOperations"),
		NodeAllocatableResources: enabled("DRANodeAllocatableResources"),
		ResizePreemption:         enabled("InPlacePodVerticalScalingSchedulerPreemption"),
	}
}
