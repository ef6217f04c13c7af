package node

import (
	"cmp"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
)

// pressure is a condition that tells of a resource that runs short.
type pressure struct {
	of            v1.NodeConditionType
	short, enough string // reasons
	loud, calm    string // messages
}

var pressures = []pressure{
	{v1.NodeMemoryPressure, "KubeletHasInsufficientMemory", "KubeletHasSufficientMemory", "node has insufficient memory available", "node has sufficient memory available"},
	{v1.NodeDiskPressure, "KubeletHasDiskPressure", "KubeletHasNoDiskPressure", "node has disk pressure", "node has no disk pressure"},
	{v1.NodePIDPressure, "KubeletHasInsufficientPID", "KubeletHasSufficientPID", "node has insufficient PID available", "node has sufficient PID available"},
}

func pressureOf(t v1.NodeConditionType) pressure {
	return pressures[slices.IndexFunc(pressures, func(p pressure) bool { return p.of == t })]
}

// pressureAt is when a resource was last short, and what was said of it.
type pressureAt struct {
	at  time.Time
	why string
}

func (m *Manager) pressureLasts() time.Duration { return cmp.Or(m.cfg.Eviction.Lasts, 5*time.Minute) }

// underPressure returns what to tell of a condition, given what was told (nil: nothing yet); "": there is none.
func (m *Manager) underPressure(of v1.NodeConditionType, told *v1.NodeCondition) string {
	m.Shortages(of)
	m.mu.Lock()
	defer m.mu.Unlock()
	last, known := m.pressed[of]
	if !known && told != nil {
		if told.Status == v1.ConditionTrue { // by an earlier noded
			last = pressureAt{time.Now(), told.Message}
		}
		m.pressed[of] = last
	}
	if !m.presses(last) {
		return ""
	}
	return last.why
}

func (m *Manager) presses(p pressureAt) bool {
	return !p.at.IsZero() && time.Since(p.at) < m.pressureLasts()
}

// Pressed are the conditions of pressure that hold, whether the cluster has heard of them or not.
func (m *Manager) Pressed() (out []v1.NodeConditionType) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range pressures {
		if m.presses(m.pressed[p.of]) {
			out = append(out, p.of)
		}
	}
	return out
}
