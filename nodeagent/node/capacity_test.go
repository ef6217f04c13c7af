package node

import (
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
)

func TestCapacityChange_OnlyMeasuredResourcesBeyondTheTolerance(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil) // It overrides CPU and memory.
	disk := m.capacity[v1.ResourceEphemeralStorage]
	for percent, want := range map[int64]bool{100: false, 95: false, 50: true} {
		m.capacity[v1.ResourceEphemeralStorage] = *resource.NewQuantity(disk.Value()/100*percent, resource.BinarySI)
		if got := m.CapacityChange(); strings.HasPrefix(got, "ephemeral-storage=") != want || !want && got != "" {
			t.Errorf("the disk had %d %% of its size at the start: got %q, want a change: %v", percent, got, want)
		}
	}
}
