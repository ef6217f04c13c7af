package node

import (
	"errors"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
)

// CheckHeadroom returns an error for each resource that is not short now, but would be with these reservations and
// eviction thresholds. The messages have no measured amounts, so they stay the same while the problem lasts.
func (m *Manager) CheckHeadroom(reserved v1.ResourceList, hard, soft Thresholds) error {
	next := &Manager{cfg: m.cfg, capacity: m.capacity, statfs: m.statfs, imageDirs: m.ImageDirs()}
	next.cfg.Reserved, next.cfg.EvictionHard, next.cfg.Eviction.Soft = reserved, hard, soft
	already := m.shortSignals()
	var errs []error
	for _, signal := range next.shortSignals() {
		if !slices.Contains(already, signal) {
			errs = append(errs, fmt.Errorf("%s would be below its eviction threshold at once, so pods would be evicted: free some of it, or choose a lower value", signal))
		}
	}
	return errors.Join(errs...)
}

// shortSignals returns the sorted signals that are below their hard or soft threshold.
func (m *Manager) shortSignals() (signals []string) {
	for _, condition := range []v1.NodeConditionType{v1.NodeMemoryPressure, v1.NodePIDPressure, v1.NodeDiskPressure} {
		for _, r := range m.readSignals(condition) {
			needed := m.cfg.EvictionHard.Left(r.Signal, r.All)
			if _, isSet := m.cfg.Eviction.Soft[r.Signal]; isSet {
				needed = max(needed, m.cfg.Eviction.Soft.Left(r.Signal, r.All))
			}
			if r.Left < needed {
				signals = append(signals, r.Signal)
			}
		}
	}
	slices.Sort(signals)
	return slices.Compact(signals)
}
