package node

import (
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// The trash gives up space a little above a threshold, so that a disk whose threshold is 0 does not fill up either.
const (
	trashMarginDivisor = 100
	maxTrashMargin     = 1 << 30
)

// bytesReservedForVolumes returns the bytes of dir's file system that are reserved for persistent volumes.
func (m *Manager) bytesReservedForVolumes(dir string) uint64 {
	if m.cfg.Eviction.VolumeSpace == nil {
		return 0
	}
	return m.cfg.Eviction.VolumeSpace(dir)
}

// BytesInTrash returns the part of VolumeSpace that belongs to deleted volumes.
func (e Eviction) BytesInTrash(dir string) uint64 {
	if e.Trash == nil {
		return 0
	}
	return e.Trash.TrashOn(dir)
}

// reclaimTrash keeps the space that is really available above the thresholds of a signal.
func (m *Manager) reclaimTrash(signal, dir string, left, all uint64) {
	threshold := m.cfg.EvictionHard.thresholdForCapacity(signal, all).absoluteAmount(all)
	if soft := m.cfg.Eviction.Soft[signal]; soft.amount <= all {
		threshold = max(threshold, soft.absoluteAmount(all))
	}
	if wanted := threshold + min(all/trashMarginDivisor, maxTrashMargin); left < wanted {
		m.cfg.Eviction.Trash.ReclaimTrash(dir, wanted)
	}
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
	reserved := m.bytesReservedForVolumes(m.cfg.RootDir)
	rest := all - min(reserved-min(m.cfg.Eviction.BytesInTrash(m.cfg.RootDir), reserved), all)
	if rest < all {
		taken := all - rest + m.cfg.EvictionHard.Left("nodefs"+bytesAvailableSuffix, rest)
		out[name] = less(m.ForPods()[name], *resource.NewQuantity(int64(taken), resource.BinarySI))
	}
	return out
}
