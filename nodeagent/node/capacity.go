package node

import (
	"maps"
	"math"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
)

// capacityTolerance is the fraction by which memory and disk space may differ without counting as changed. Memory
// balloons and file systems that share a pool vary all the time.
const capacityTolerance = 0.1

// CapacityChange measures the host again and names the resources that differ from the node's capacity, with their new
// amounts. It returns "" if there are none. Resources that the configuration overrides are left out.
func (m *Manager) CapacityChange() string {
	now, err := measure(m.cfg.RootDir, m.cfg.MaxPods)
	if err != nil {
		return ""
	}
	var changed []string
	for _, name := range slices.Sorted(maps.Keys(now)) {
		was, is := m.capacity[name], now[name]
		tolerated := 0.0
		if name == v1.ResourceMemory || name == v1.ResourceEphemeralStorage {
			tolerated = capacityTolerance * float64(was.Value())
		}
		if _, overridden := m.cfg.Capacity[name]; !overridden && math.Abs(float64(is.Value()-was.Value())) > tolerated {
			changed = append(changed, string(name)+"="+is.String())
		}
	}
	return strings.Join(changed, " ")
}
