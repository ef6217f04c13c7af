// Package autoscaling defines what the autoscaler records on a Node, for the components that must distinguish a host
// that is off by design from one that has failed.
package autoscaling

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	corev1 "k8s.io/api/core/v1"
)

const (
	// CandidateTaint (PreferNoSchedule) marks a node that is not needed. The key is upstream's.
	CandidateTaint = "DeletionCandidateOfClusterAutoscaler"
	// DrainingTaint (NoSchedule) marks a node from the start of its drain until it is back in service. The key is
	// upstream's.
	DrainingTaint = "ToBeDeletedByClusterAutoscaler"
	// SuspendedTaint (NoSchedule) marks a node from the end of its drain until it is back in service.
	SuspendedTaint = "autoscaling.tripod.dev/suspended"
	// StateAnnotation holds a State as JSON.
	StateAnnotation = "autoscaling.tripod.dev/state"
	// StateFormat is the number of the annotation's format.
	StateFormat = 1
)

// Phase is a host's position in the autoscaler's power cycle.
type Phase string

// The phases, in order.
const (
	On       Phase = "On"
	Draining Phase = "Draining"
	Stopping Phase = "Stopping"
	Off      Phase = "Off"
	Starting Phase = "Starting"
)

// Suspended reports whether a node in this phase has the SuspendedTaint.
func (p Phase) Suspended() bool { return p == Stopping || p == Off || p == Starting }

// State is the autoscaler's record of one host.
type State struct {
	Format int       `json:"format"`
	Phase  Phase     `json:"phase"`
	Since  time.Time `json:"since"`
	// Reason explains the phase. It is a clause that can follow "because".
	Reason string `json:"reason,omitempty"`
	// Blocked says why the autoscaler would not start the suspended host.
	Blocked string `json:"blocked,omitempty"`
	// Problem describes a fault that needs an operator, and what to do.
	Problem string `json:"problem,omitempty"`
	// Failures counts the consecutive failed attempts to start the host, or to shut it down.
	Failures int `json:"failures,omitempty"`
	// Cordoned is true if the node's cordon is the autoscaler's and not an operator's.
	Cordoned bool `json:"cordoned,omitempty"`
	// BootID identifies the boot that was drained.
	BootID string `json:"bootID,omitempty"`
	// SeenNotReady is set once the Node has lost the Ready condition of that boot, which outlasts the power-off.
	SeenNotReady bool `json:"seenNotReady,omitempty"`
	// Allocatable is what the node offered before its drain. The Node's own status loses devices when their plugins
	// stop.
	Allocatable corev1.ResourceList `json:"allocatable,omitempty"`
}

// StateOf returns the record on a Node, or false if it has no valid one. A node can write its own annotations but not
// its taints, so the record is valid only if the SuspendedTaint agrees with it.
func StateOf(node *corev1.Node) (State, bool) {
	var state State
	text, ok := node.Annotations[StateAnnotation]
	if !ok || json.Unmarshal([]byte(text), &state) != nil || state.Format != StateFormat ||
		!slices.Contains([]Phase{On, Draining, Stopping, Off, Starting}, state.Phase) || state.Phase.Suspended() != Suspended(node) {
		return State{}, false
	}
	return state, true
}

// Suspended reports whether the autoscaler has drained the node and its host is shutting down, off or starting. Such a
// node is expected not to be Ready. This is not proof that the host is off.
func Suspended(node *corev1.Node) bool { return HasTaint(node, SuspendedTaint) }

// Startable reports whether the node is suspended, and the autoscaler is starting it or would do so if it were needed.
func Startable(node *corev1.Node) bool {
	state, _ := StateOf(node)
	return state.Phase.Suspended() && state.Blocked == ""
}

// RejectsDaemonPods reports whether DaemonSets must create no pod for the node, whatever they tolerate. That ends when
// the host reports a new boot, because it may need a DaemonSet, such as a CNI plugin, to become Ready.
func RejectsDaemonPods(node *corev1.Node) bool {
	if !HasTaint(node, DrainingTaint) {
		return false
	}
	state, ok := StateOf(node)
	return ok && state.Phase != On && state.BootID == node.Status.NodeInfo.BootID
}

// HasTaint reports whether the node has a taint with the key.
func HasTaint(node *corev1.Node, key string) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == key })
}

// Explain returns a sentence that says why the host is on or off, or "" if the autoscaler does not manage it.
func Explain(node *corev1.Node) string {
	state, ok := StateOf(node)
	if !ok {
		return ""
	}
	action := map[Phase]string{
		On:       "has not switched the host off",
		Draining: "is draining the node",
		Stopping: "is shutting the host down",
		Off:      "has kept the host out of service since " + state.Since.UTC().Format(time.RFC3339),
		Starting: "is waiting for the host to start",
	}[state.Phase]
	text := fmt.Sprintf("The autoscaler %s, because %s.", action, state.Reason)
	if state.Blocked != "" {
		text += fmt.Sprintf(" It will not start the host now, because %s.", state.Blocked)
	}
	return printable(text)
}

// Problems returns the problems that the autoscaler has recorded on the nodes, sorted.
func Problems(nodes []*corev1.Node) (problems []string) {
	for _, node := range nodes {
		if state, _ := StateOf(node); state.Problem != "" {
			problems = append(problems, printable("node "+node.Name+": "+state.Problem))
		}
	}
	slices.Sort(problems)
	return problems
}

// printable shortens a text and removes its control characters, because the node itself can write the record.
func printable(text string) string {
	return strings.Join(strings.FieldsFunc(fmt.Sprintf("%.1000s", text), func(r rune) bool { return !unicode.IsPrint(r) }), " ")
}
