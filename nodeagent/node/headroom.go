package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// Limits are the settings that decide how much of a node its pods may use.
type Limits struct {
	MaxPods    int
	Reserved   v1.ResourceList
	Hard, Soft Thresholds
}

// CheckHeadroom returns an error for each threshold that only the next limits would cross, and for each resource that
// they would lower to less than the pods have requested. The messages have no measured amounts, so they stay the same
// while the problem lasts.
func (m *Manager) CheckHeadroom(limits Limits, requested v1.ResourceList) error {
	next := &Manager{cfg: m.cfg, capacity: m.capacity.DeepCopy(), statfs: m.statfs, imageDirs: m.ImageDirs()}
	next.cfg.Reserved, next.cfg.EvictionHard, next.cfg.Eviction.Soft = limits.Reserved, limits.Hard, limits.Soft
	next.capacity[v1.ResourcePods] = *resource.NewQuantity(int64(limits.MaxPods), resource.DecimalSI)
	already, signals := m.crossedThresholds(), map[string]bool{}
	for _, id := range next.crossedThresholds() {
		if !slices.Contains(already, id) {
			signals[id.signal] = true
		}
	}
	var errs []error
	for _, signal := range slices.Sorted(maps.Keys(signals)) {
		errs = append(errs, fmt.Errorf("%s would be below its eviction threshold at once, so pods would be evicted: free some of it, or choose a lower value", signal))
	}
	before, after := m.Allocatable(), next.Allocatable()
	for _, name := range slices.Sorted(maps.Keys(requested)) {
		if left := after[name]; left.Cmp(before[name]) < 0 && left.Cmp(requested[name]) < 0 {
			errs = append(errs, fmt.Errorf("the node would offer less of the resource %s than its pods need, so they could not be replaced: move some pods away first, or choose another value", name))
		}
	}
	return errors.Join(errs...)
}

// crossedThresholds is like Shortages for all conditions, but has no side effects.
func (m *Manager) crossedThresholds() (crossed []shortageID) {
	for _, condition := range []v1.NodeConditionType{v1.NodeMemoryPressure, v1.NodePIDPressure, v1.NodeDiskPressure} {
		for _, r := range m.readSignals(condition) {
			isHard := r.Left < m.cfg.EvictionHard.Left(r.Signal, r.All)
			if isHard {
				crossed = append(crossed, shortageID{r.Signal, r.Dir, r.Pods, false})
			}
			// A soft threshold adds nothing where the hard one evicts already.
			if _, isSet := m.cfg.Eviction.Soft[r.Signal]; isHard || isSet && r.Left < m.cfg.Eviction.Soft.Left(r.Signal, r.All) {
				crossed = append(crossed, shortageID{r.Signal, r.Dir, r.Pods, true})
			}
		}
	}
	return crossed
}
