// Package machine defines the Machine resource, which describes the hardware behind the Node of the same name, and a
// client for it.
//
// The spec has no desired power state. A change of power is a one-time Request in the status, which the leader carries
// out (package power). Applying a manifest therefore never switches a host, and a host that was switched on manually stays on.
package machine

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

const (
	// Group is the API group of Machines.
	Group = "tripod.dev"
	// PasswordSecret is the Secret in kube-system that holds the BMC passwords. Its name is fixed, so that the author
	// of a Machine cannot have any other Secret sent to an address of their choice.
	PasswordSecret = "bmc-passwords"
)

// Resource identifies Machines for the dynamic client.
var Resource = schema.GroupVersionResource{Group: Group, Version: "v1", Resource: "machines"}

// Machine is a cluster-scoped object that has the name of its Node.
type Machine struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              Spec   `json:"spec"`
	Status            Status `json:"status"`
}

// Spec is the operator's description of a host. At most one of Redfish, IPMI and WakeOnLAN is set. machines.yaml
// documents the fields.
type Spec struct {
	Redfish   *Redfish   `json:"redfish,omitempty"`
	IPMI      *IPMI      `json:"ipmi,omitempty"`
	WakeOnLAN *WakeOnLAN `json:"wakeOnLAN,omitempty"`
	// Autoscale allows the autoscaler to switch the host on and off.
	Autoscale       bool             `json:"autoscale,omitempty"`
	Zone            string           `json:"zone,omitempty"`
	Rack            string           `json:"rack,omitempty"`
	RemoveNodeAfter *metav1.Duration `json:"removeNodeAfter,omitempty"`
}

// Login is the address of a BMC and an account on it.
type Login struct {
	// Address is HOST or HOST:PORT.
	Address  string `json:"address"`
	Username string `json:"username"`
	// PasswordKey is the key of the password in PasswordSecret.
	PasswordKey string `json:"passwordKey"`
}

// Redfish describes a BMC that is reached over HTTPS.
type Redfish struct {
	Login `json:",inline"`
	// Fingerprint is the SHA-256 hash of the BMC's certificate in hexadecimal, with or without colons.
	Fingerprint string `json:"fingerprint,omitempty"`
	// System is the ID of the host, if the BMC manages several.
	System string `json:"system,omitempty"`
}

// IPMI describes a BMC that is reached over RMCP+.
type IPMI struct {
	Login `json:",inline"`
	// CipherSuite is 17 or 3. If it is not set, both are tried in that order.
	CipherSuite int `json:"cipherSuite,omitempty"`
}

// WakeOnLAN describes a host without a BMC.
type WakeOnLAN struct {
	MAC string `json:"mac"`
	// Broadcast is the IPv4 broadcast address of the host's network. If it is empty, the leader uses that of its own
	// network that contains the Node's address.
	Broadcast string `json:"broadcast,omitempty"`
}

// Method returns "Redfish", "IPMI" or "WakeOnLAN", or "" if the host has no power control.
func (s Spec) Method() string {
	switch {
	case s.Redfish != nil:
		return "Redfish"
	case s.IPMI != nil:
		return "IPMI"
	case s.WakeOnLAN != nil:
		return "WakeOnLAN"
	}
	return ""
}

// HasBMC reports whether the host's power can be read and cut from outside.
func (s Spec) HasBMC() bool { return s.Redfish != nil || s.IPMI != nil }

// PowerState is the observed power of a host.
type PowerState string

// The power states. Only PowerOff means that the host runs nothing.
const (
	PowerOn       PowerState = "On"
	PowerOff      PowerState = "Off"
	PowerChanging PowerState = "Changing"
	PowerUnknown  PowerState = "Unknown"
)

// Status is what the leader has observed and done.
type Status struct {
	// ObservedGeneration is the generation of the spec that Power and Problem refer to.
	ObservedGeneration int64  `json:"observedGeneration,omitempty"`
	Method             string `json:"method,omitempty"`
	// Power can be minutes old, and is inferred from the Node for Wake-on-LAN. It is no proof for fencing.
	Power PowerState `json:"power,omitempty"`
	// Reason says why the host has that state, if a request caused it.
	Reason string `json:"reason,omitempty"`
	// Problem says why power control does not work, and what to do.
	Problem      string       `json:"problem,omitempty"`
	ProblemSince *metav1.Time `json:"problemSince,omitempty"`
	// Request is the latest request.
	Request *Request `json:"request,omitempty"`
}

// Controllable reports whether the leader's last check of the current spec found that power control works.
func (m *Machine) Controllable() bool {
	return m.Status.Method != "" && m.Status.ObservedGeneration == m.Generation && m.Status.Problem == ""
}
