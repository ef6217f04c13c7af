package storespace

import (
	"fmt"

	"github.com/tripod-cluster/tripod/store"
)

// crdStartDivisor relates the estimated peak memory of the CRDs to what a starting peer needs for them. It decodes all of
// them before it can leave any unserved.
const crdStartDivisor = 7

// CheckStart returns an error if a peer with that much memory, in bytes, cannot be expected to start with the state s. A
// memory of 0 is unknown.
func CheckStart(s *store.Store, memory int64) error {
	crds, err := new(crdCosts).refresh(s)
	if err != nil {
		return fmt.Errorf("read the CRDs: %w", err)
	}
	needed := s.Size() + crds/crdStartDivisor
	if memory == 0 || needed <= memory {
		return nil
	}
	return fmt.Errorf("this host has %d MiB of memory, and controld needs about %d MiB just to start with these objects: "+
		"use a host with as much memory as the peers had", memory>>20, needed>>20)
}

// RequiredMemory returns the memory in bytes that a new peer must have, or 0 if that is unknown. The smallest peer sets the
// limits, so one with less would make the whole cluster refuse new objects, or could not serve all CRDs.
func (m *MemoryMonitor) RequiredMemory() (int64, error) {
	u := m.usage()
	m.crds.mu.Lock()
	defer m.crds.mu.Unlock()
	crds, err := m.crds.refresh(m.Store)
	if err != nil {
		return 0, fmt.Errorf("read the CRDs: %w", err)
	}
	// A full cluster can still replace a peer with a host of the same size, whose kernel may report a little less.
	return min(max(2*u.Used, crds), u.Capacity/10*9), nil
}
