package node

import (
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
)

// conditionReasons are the reasons of kubelet's Events for a condition that becomes true or false. Alerts match them.
var conditionReasons = map[v1.NodeConditionType]map[v1.ConditionStatus]string{
	v1.NodeReady:          {v1.ConditionTrue: "NodeReady", v1.ConditionFalse: "NodeNotReady"},
	v1.NodeMemoryPressure: {v1.ConditionTrue: "NodeHasInsufficientMemory", v1.ConditionFalse: "NodeHasSufficientMemory"},
	v1.NodeDiskPressure:   {v1.ConditionTrue: "NodeHasDiskPressure", v1.ConditionFalse: "NodeHasNoDiskPressure"},
	v1.NodePIDPressure:    {v1.ConditionTrue: "NodeHasInsufficientPID", v1.ConditionFalse: "NodeHasSufficientPID"},
}

// recordReboot records the Event at registration, because the response to the first status update may be lost. Alerts
// also match kubelet's message.
func (m *Manager) recordReboot(storedBootID, bootID string) {
	if m.cfg.Event != nil && storedBootID != "" && storedBootID != bootID {
		m.rebootEvent.Do(func() {
			m.cfg.Event(v1.EventTypeWarning, "Rebooted", fmt.Sprintf("Node %s has been rebooted, boot id: %s", m.cfg.Name, bootID))
		})
	}
}

// recordChanges records the Events for a status update that the API has accepted.
func (m *Manager) recordChanges(before, after *v1.NodeStatus) {
	if m.cfg.Event == nil {
		return
	}
	for _, c := range after.Conditions {
		unchanged := slices.ContainsFunc(before.Conditions, func(old v1.NodeCondition) bool { return old.Type == c.Type && old.Status == c.Status })
		if reason := conditionReasons[c.Type][c.Status]; reason != "" && !unchanged {
			m.cfg.Event(v1.EventTypeNormal, reason, fmt.Sprintf("Node %s status is now: %s", m.cfg.Name, reason))
		}
	}
}
