package node

import (
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// bytesReservedForVolumes returns the bytes of dir's file system that are reserved for persistent volumes.
func (m *Manager) bytesReservedForVolumes(dir string) uint64 {
	if m.cfg.Eviction.VolumeSpace == nil {
		return 0
	}
	return m.cfg.Eviction.VolumeSpace(dir)
}

// advertisedAllocatable is Allocatable without the disk space that volumes have reserved, for the scheduler.
// Admission does not subtract that space: a refusal is final, and a pod's own volume is created
// between its scheduling and its admission.
func (m *Manager) advertisedAllocatable() v1.ResourceList {
	const name = v1.ResourceEphemeralStorage
	out := m.Allocatable()
	size, measured := m.capacity[name]
	if _, configured := m.cfg.Capacity[name]; configured || !measured {
		return out
	}
	all := uint64(size.Value())
	rest := all - min(m.bytesReservedForVolumes(m.cfg.RootDir), all)
	if rest < all {
		taken := all - rest + m.cfg.EvictionHard.Left("nodefs"+bytesAvailableSuffix, rest)
		out[name] = less(m.ForPods()[name], *resource.NewQuantity(int64(taken), resource.BinarySI))
	}
	return out
}
