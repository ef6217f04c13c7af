package csi

import (
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

var _ kind.Measurer = (*Volumes)(nil)

func TestMeasure_FileSystemVolume(t *testing.T) {
	for name, options := range map[string][]fixtureOption{"with GET_VOLUME_STATS": nil, "without GET_VOLUME_STATS": {withoutCapability(spec.NodeServiceCapability_RPC_GET_VOLUME_STATS)}} {
		t.Run(name, func(t *testing.T) {
			r := newFixture(t, options...)
			v := r.newPodVolume("a", "v")
			if s, err := r.Measure(t.Context(), v); err == nil {
				t.Errorf("before Mount: got %+v, want an error", s)
			}
			r.mustMountVolume(v)
			s, err := r.Measure(t.Context(), v)
			if err != nil || s.Capacity == 0 || s.Used > s.Capacity || s.Available > s.Capacity {
				t.Errorf("got %+v, %v, want usage within a non-zero capacity", s, err)
			}
			if asked := r.callCount("NodeGetVolumeStats", "v"); asked != 1 && options == nil || asked != 0 && options != nil {
				t.Errorf("got %d NodeGetVolumeStats calls, want 1 with the capability and 0 without", asked)
			}
			r.mustReleasePodVolumes("a")
		})
	}
}

// The capacity of a block volume is the size of the device, not that of the file system that holds its device node.
func TestMeasure_RawBlockVolume(t *testing.T) {
	prerequisite.LoopDevices(t)
	r := newFixture(t, withoutCapability(spec.NodeServiceCapability_RPC_GET_VOLUME_STATS))
	v := r.newPodVolume("a", "v", setBlockMode)
	r.mustMountVolume(v)
	if s, err := r.Measure(t.Context(), v); err != nil || s != (kind.Space{Capacity: 1 << 20}) {
		t.Errorf("got %+v, %v, want only a capacity of 1 MiB", s, err)
	}
	r.mustReleasePodVolumes("a")
}
