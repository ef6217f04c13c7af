package node

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
)

func TestDiskPressure_PercentagesExcludeSpaceReservedForVolumes(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.imageDirs = []string{"/images"}
	m.cfg.Eviction.VolumeSpace = func(string) uint64 { return 80 * 4096 } // of 100 blocks
	for free, want := range map[uint64]bool{8: false, 1: true} {
		setFreeDiskPercent(m, free)
		if got := describeShortages(m, v1.NodeDiskPressure); (got != "") != want {
			t.Errorf("%d of the 20 unreserved blocks are free: got the shortage %q, want one: %t", free, got, want)
		}
	}
}

func TestStatus_EphemeralStorageExcludesSpaceReservedForVolumes(t *testing.T) {
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.capacity[v1.ResourceEphemeralStorage] = resource.MustParse("2000G")
	m.cfg.Eviction.VolumeSpace = func(string) uint64 { return 1600e9 }
	n := &v1.Node{}
	m.status(t.Context(), n)
	if got, want := n.Status.Allocatable.StorageEphemeral().Value(), int64(360e9); got != want {
		t.Errorf("got %d bytes allocatable, want %d", got, want)
	}
}
