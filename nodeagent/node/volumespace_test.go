package node

import (
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/client-go/kubernetes/fake"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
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

type fakeTrash struct{ bytes, requested uint64 }

func (f *fakeTrash) TrashOn(string) uint64 { return f.bytes }
func (f *fakeTrash) ReclaimTrash(_ string, available uint64) {
	f.requested = max(f.requested, available)
}

// The trash never causes disk pressure. It gives up its space before the disk crosses a threshold, and not much earlier.
func TestProperty_TrashCountsAsAvailable(t *testing.T) {
	const block = 4096
	m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
	m.imageDirs = []string{"/images"}
	property.Check(t, 300, func(rt *rapid.T) {
		free := rapid.Uint64Range(0, 99).Draw(rt, "free blocks")
		trash := &fakeTrash{bytes: rapid.Uint64Range(1, 100-free).Draw(rt, "deleted blocks") * block}
		m.cfg.Eviction.Trash, m.cfg.Eviction.VolumeSpace = trash, func(string) uint64 { return trash.bytes }
		m.statfs = func(_ string, st *unix.Statfs_t) error {
			*st = unix.Statfs_t{Bsize: block, Blocks: 100, Bavail: free}
			return nil
		}
		rest := 100*block - trash.bytes
		if got := describeShortages(m, v1.NodeDiskPressure); got != "" && free*block+trash.bytes >= 15*block {
			rt.Fatalf("got the shortage %q, although erasing the trash would end it", got)
		}
		if free*block*100 < rest*15 && trash.requested <= free*block || free*block*100 > rest*17 && trash.requested > 0 {
			rt.Fatalf("%d of %d bytes are free: got a request for %d", free*block, rest, trash.requested)
		}
	})
}
