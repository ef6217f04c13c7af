package machine

import (
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Action is a requested change of power.
type Action string

// The actions. ActionCycle switches the host off, waits until it is off, and switches it on.
const (
	ActionOn    Action = "On"
	ActionOff   Action = "Off"
	ActionCycle Action = "Cycle"
)

// Requester identifies who made a request.
type Requester string

// The requesters. Only the operator can switch off a peer.
const (
	ByOperator   Requester = "operator"
	ByAutoscaler Requester = "autoscaler"
)

// Phase is the progress of a request.
type Phase string

// The phases. PoweringOff is stored before the command is sent, so that no leader sends it a second time.
const (
	Pending     Phase = "Pending"
	PoweringOff Phase = "PoweringOff"
	PoweringOn  Phase = "PoweringOn"
	Succeeded   Phase = "Succeeded"
	Failed      Phase = "Failed"
)

// Request is a one-time change of power. The requester sets the first group of fields.
type Request struct {
	Action    Action    `json:"action"`
	Requester Requester `json:"requester"`
	Reason    string    `json:"reason,omitempty"`
	// Hard cuts the power instead of asking the operating system to shut down.
	Hard bool `json:"hard,omitempty"`
	// IgnorePods allows a power-off while the node has pods other than DaemonSet, static and finished pods.
	IgnorePods bool `json:"ignorePods,omitempty"`

	ID   string      `json:"id"`
	Time metav1.Time `json:"time"`
	// Scope names the cluster ID and the Machine's UID. A restored or copied request has the wrong scope.
	Scope string `json:"scope"`
	// BootID is the Node's boot ID at the time of the request. A power-off applies only to that boot.
	BootID string `json:"bootID,omitempty"`

	Phase     Phase       `json:"phase"`
	PhaseTime metav1.Time `json:"phaseTime"`
	// Message says why the request has failed or is delayed.
	Message string `json:"message,omitempty"`
	// Outdated is set when the power has changed again after the request succeeded, without another request.
	Outdated bool `json:"outdated,omitempty"`
}

// Active reports whether the request has neither succeeded nor failed. r may be nil.
func (r *Request) Active() bool { return r != nil && r.Phase != Succeeded && r.Phase != Failed }

// KeepsOff reports whether the host is shutting down, or is still off, because of this request. r may be nil.
func (r *Request) KeepsOff() bool {
	return r != nil && r.Action == ActionOff && !r.Outdated && (r.Phase == PoweringOff || r.Phase == Succeeded)
}

// String says who requested what, when and why.
func (r *Request) String() string {
	text := fmt.Sprintf("power %s requested by %s at %s", strings.ToLower(string(r.Action)), r.Requester, r.Time.UTC().Format(time.RFC3339))
	if r.Reason != "" {
		text += " (" + r.Reason + ")"
	}
	return text
}

// Explain says in one line why the host is on or off.
func (m *Machine) Explain() string {
	s := m.Status
	if m.Spec.Method() == "" {
		return "the Machine has no power control"
	}
	if s.Power == "" {
		return "the power state has not been read yet"
	}
	parts := []string{fmt.Sprintf("the power is %s (%s)", strings.ToLower(string(s.Power)), s.Method)}
	for _, part := range []string{s.Reason, s.Problem} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, "; ")
}
