package node

import (
	"cmp"
	"slices"
	"time"

	v1 "k8s.io/api/core/v1"
)

// pressureCondition holds the reasons and messages of a node pressure condition.
type pressureCondition struct {
	condType                  v1.NodeConditionType
	trueReason, falseReason   string
	trueMessage, falseMessage string
}

var pressureConditions = []pressureCondition{
	{v1.NodeMemoryPressure, "KubeletHasInsufficientMemory", "KubeletHasSufficientMemory", "node has insufficient memory available", "node has sufficient memory available"},
	{v1.NodeDiskPressure, "KubeletHasDiskPressure", "KubeletHasNoDiskPressure", "node has disk pressure", "node has no disk pressure"},
	{v1.NodePIDPressure, "KubeletHasInsufficientPID", "KubeletHasSufficientPID", "node has insufficient PID available", "node has sufficient PID available"},
}

func pressureConditionFor(t v1.NodeConditionType) pressureCondition {
	return pressureConditions[slices.IndexFunc(pressureConditions, func(p pressureCondition) bool { return p.condType == t })]
}

// pressureObservation is the time and message of the last shortage of a resource.
type pressureObservation struct {
	observedAt time.Time
	message    string
}

func (m *Manager) transitionPeriod() time.Duration {
	return cmp.Or(m.cfg.Eviction.Lasts, 5*time.Minute)
}

// pressureMessage returns the message for a pressure condition, or "" if there is no pressure. reported is the
// condition in the Node's status, or nil.
func (m *Manager) pressureMessage(condType v1.NodeConditionType, reported *v1.NodeCondition) string {
	m.Shortages(condType)
	m.mu.Lock()
	defer m.mu.Unlock()
	last, known := m.pressed[condType]
	if !known && reported != nil {
		if reported.Status == v1.ConditionTrue { // reported before noded restarted
			last = pressureObservation{time.Now(), reported.Message}
		}
		m.pressed[condType] = last
	}
	if !m.inTransitionPeriod(last) {
		return ""
	}
	return last.message
}

func (m *Manager) inTransitionPeriod(p pressureObservation) bool {
	return !p.observedAt.IsZero() && time.Since(p.observedAt) < m.transitionPeriod()
}

// ActivePressures returns the pressure conditions that currently apply, even if they are not reported yet.
func (m *Manager) ActivePressures() (out []v1.NodeConditionType) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range pressureConditions {
		if m.inTransitionPeriod(m.pressed[p.condType]) {
			out = append(out, p.condType)
		}
	}
	return out
}
