package parts

import (
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
)

// HealthTeller is a Part that knows how the devices of containers are. It wakes a pod when that changes.
type HealthTeller interface {
	// Health goes into the container's status. It answers from memory, and in the same order each time.
	Health(pod *v1.Pod, container string) []v1.ResourceStatus
}

// Supplier is a Part that adds extended resources to the Node.
type Supplier interface {
	// Offer returns what the Node is to say of them, given the capacity that it says now.
	Offer(told v1.ResourceList) (capacity, allocatable v1.ResourceList)
	// Offered tells of those that an earlier noded offered, of which this host may have no record.
	Offered([]v1.ResourceName)
	// Supplies says whether a resource is this part's. Whether there is enough of it for a pod is for Prepare to say.
	Supplies(v1.ResourceName) bool
}

// Health is what all parts tell.
func (l List) Health(pod *v1.Pod, container string) []v1.ResourceStatus {
	var out []v1.ResourceStatus
	for _, p := range l {
		if h, ok := p.(HealthTeller); ok {
			out = append(out, h.Health(pod, container)...)
		}
	}
	return out
}

// Offer is what all parts offer.
func (l List) Offer(told v1.ResourceList) (capacity, allocatable v1.ResourceList) {
	capacity, allocatable = v1.ResourceList{}, v1.ResourceList{}
	for _, p := range l {
		if s, ok := p.(Supplier); ok {
			c, a := s.Offer(told)
			maps.Copy(capacity, c)
			maps.Copy(allocatable, a)
		}
	}
	return capacity, allocatable
}

// Offered tells all parts.
func (l List) Offered(names []v1.ResourceName) {
	for _, p := range l {
		if s, ok := p.(Supplier); ok {
			s.Offered(names)
		}
	}
}

// Supplies says whether a resource is that of any part.
func (l List) Supplies(name v1.ResourceName) bool {
	return slices.ContainsFunc(l, func(p Part) bool {
		s, ok := p.(Supplier)
		return ok && s.Supplies(name)
	})
}
