package node

import (
	"fmt"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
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

// conditionEvents records an Event for each change of a condition that this node has made. It follows the stored Node
// instead of the status updates, because the response to an update can be lost, and the watch can lag behind it.
type conditionEvents struct {
	mu      sync.Mutex
	started bool
	version string          // the resource version of stored
	stored  conditionStates // in the newest Node that was seen
	sent    conditionStates // in the last update
}

type conditionStates map[v1.NodeConditionType]v1.ConditionStatus

func statesOf(n *v1.Node) conditionStates {
	states := conditionStates{}
	for _, c := range n.Status.Conditions {
		states[c.Type] = c.Status
	}
	return states
}

// start sets the state from before the registration. The Node is empty if there was none.
func (e *conditionEvents) start(stored *v1.Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.started {
		e.started, e.version, e.stored = true, stored.ResourceVersion, statesOf(stored)
	}
}

// sending is called before a write of the status.
func (e *conditionEvents) sending(want *v1.Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sent = statesOf(want)
}

// observe takes a Node from the API, and returns the reasons of the Events that are due.
func (e *conditionEvents) observe(n *v1.Node) (reasons []string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	// The first version is empty, and cannot be compared.
	if order, err := resourceversion.CompareResourceVersion(n.ResourceVersion, e.version); !e.started || err == nil && order < 0 {
		return nil
	}
	for _, c := range n.Status.Conditions {
		if reason := conditionReasons[c.Type][c.Status]; reason != "" && c.Status != e.stored[c.Type] && c.Status == e.sent[c.Type] {
			reasons = append(reasons, reason)
		}
	}
	e.version, e.stored = n.ResourceVersion, statesOf(n)
	return reasons
}

// recordChanges records the Events for a Node from a response or from the watch.
func (m *Manager) recordChanges(n *v1.Node) {
	if m.cfg.Event == nil {
		return
	}
	for _, reason := range m.conditionEvents.observe(n) {
		m.cfg.Event(v1.EventTypeNormal, reason, fmt.Sprintf("Node %s status is now: %s", m.cfg.Name, reason))
	}
}
