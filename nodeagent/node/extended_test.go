package node

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
)

// Operators advertise an extended resource, and change its amount, by patching only the capacity.
func TestStatus_AllocatableFollowsAPatchedCapacity(t *testing.T) {
	const name = "example.com/dongle"
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	n := &v1.Node{Status: v1.NodeStatus{Capacity: v1.ResourceList{}}}
	for _, want := range []int64{4, 8, 2, 0} {
		n.Status.Capacity[name] = *resource.NewQuantity(want, resource.DecimalSI)
		m.status(t.Context(), n)
		if got := n.Status.Allocatable[name]; got.Value() != want {
			t.Errorf("got %d allocatable, want %d", got.Value(), want)
		}
	}
}
