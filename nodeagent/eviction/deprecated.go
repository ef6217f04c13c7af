package eviction

import v1 "k8s.io/api/core/v1"

// Asked is the former name of Requested.
//
// Deprecated: Use [Requested].
func Asked(pod *v1.Pod, name v1.ResourceName) int64 { return Requested(pod, name) }

// Containers is the former name of HasContainerStorageLimit.
//
// Deprecated: Use [HasContainerStorageLimit].
func Containers(pod *v1.Pod) bool { return HasContainerStorageLimit(pod) }

// First is the former name of SelectVictim.
//
// Deprecated: Use [SelectVictim].
func First(uses []Use, name v1.ResourceName, threshold int64) (Use, bool) {
	return SelectVictim(uses, name, threshold)
}

// Measured is the former name of HasStorageLimit.
//
// Deprecated: Use [HasStorageLimit].
func Measured(pod *v1.Pod) bool { return HasStorageLimit(pod) }

// Unwelcome is the former name of RejectReason.
//
// Deprecated: Use [RejectReason].
func Unwelcome(pod *v1.Pod, pressures []v1.NodeConditionType) string {
	return RejectReason(pod, pressures)
}

// Yielding is the former name of PreemptionVictims.
//
// Deprecated: Use [PreemptionVictims].
func Yielding(pod *v1.Pod, running []*v1.Pod, fits func(others []*v1.Pod) bool) []*v1.Pod {
	return PreemptionVictims(pod, running, fits)
}
