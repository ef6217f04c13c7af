package parts

import (
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
)

// HealthReporter is a Part that reports the health of containers' devices. It wakes the pod's worker when the health
// changes.
type HealthReporter interface {
	// Health returns the container's allocatedResourcesStatus. It must answer from memory, in a stable order.
	Health(pod *v1.Pod, container string) []v1.ResourceStatus
}

// Supplier is a Part that adds extended resources to the Node.
type Supplier interface {
	// Offer returns the capacity and allocatable amounts to advertise, given the capacity in the current Node status.
	Offer(current v1.ResourceList) (capacity, allocatable v1.ResourceList)
	// Offered passes in the resources that a previous noded advertised. The host may have no other record of them.
	Offered([]v1.ResourceName)
	// Supplies reports whether this part manages a resource. Prepare decides whether there is enough of it for a pod.
	Supplies(v1.ResourceName) bool
}

// Health concatenates the device health from all parts.
func (l List) Health(pod *v1.Pod, container string) []v1.ResourceStatus {
	var out []v1.ResourceStatus
	for _, p := range l {
		if h, ok := p.(HealthReporter); ok {
			out = append(out, h.Health(pod, container)...)
		}
	}
	return out
}

// Offer merges the extended resources of all parts.
func (l List) Offer(current v1.ResourceList) (capacity, allocatable v1.ResourceList) {
	capacity, allocatable = v1.ResourceList{}, v1.ResourceList{}
	for _, p := range l {
		if s, ok := p.(Supplier); ok {
			c, a := s.Offer(current)
			maps.Copy(capacity, c)
			maps.Copy(allocatable, a)
		}
	}
	return capacity, allocatable
}

// Offered passes the previously advertised resources to every Supplier.
func (l List) Offered(names []v1.ResourceName) {
	for _, p := range l {
		if s, ok := p.(Supplier); ok {
			s.Offered(names)
		}
	}
}

// Supplies reports whether a provider in the list, such as the device plugin manager, manages the named resource.
func (l List) Supplies(name v1.ResourceName) bool {
	return slices.ContainsFunc(l, func(p Part) bool {
		s, ok := p.(Supplier)
		return ok && s.Supplies(name)
	})
}
