// Package agentapi is the interface between noded and the fencing agent on the same host: JSON over HTTP on a Unix
// socket that only root can reach.
//
// noded starts the agent and tells it which pods exist. The agent holds the lease, and tells noded whether pods may
// start and whether they must be cleaned up. Either process can restart without the other.
package agentapi

import (
	"net/netip"
	"time"
)

const (
	// Unit is the agent's systemd unit. It is never enabled: noded starts it, and it exits when fencing is off.
	Unit = "noded-fencing.service"
	// RuntimeDir holds the state that outlasts the agent's process but not a reboot.
	RuntimeDir = "/run/noded-fencing"
	// Socket is where the agent listens.
	Socket = RuntimeDir + "/agent.sock"
)

// Workloads lists every pod that has processes or volumes on the host, or is about to.
type Workloads struct {
	// Enabled is whether noded believes that fencing is on. A change makes the agent ask the control plane, which decides.
	Enabled bool `json:"enabled"`
	// Incomplete means that noded has not found all pods yet. The agent then adds Pods to those that it knows, and does
	// not arm the lease before it has had a complete list.
	Incomplete bool  `json:"incomplete,omitempty"`
	Pods       []Pod `json:"pods,omitempty"`
}

// Pod is what the agent needs to cut one pod off.
type Pod struct {
	UID string `json:"uid"`
	// Name is NAMESPACE/NAME, for messages.
	Name string `json:"name,omitempty"`
	// WantsExemption asks to keep the pod running without a lease. The pod is fenced until Status.Exempt lists it.
	WantsExemption bool `json:"wantsExemption,omitempty"`
	// Static marks a pod that the control plane can never replace. It is exempt without an acknowledgement.
	Static bool `json:"static,omitempty"`
	// Cgroup is the pod's cgroup below a hierarchy's mount point, such as /kubepods/besteffort/podUID. It need not exist.
	Cgroup      string       `json:"cgroup,omitempty"`
	Addresses   []netip.Addr `json:"addresses,omitempty"`
	HostNetwork bool         `json:"hostNetwork,omitempty"`
	// Storage lists the servers that the host contacts for the pod's volumes. Port 0 means every port.
	Storage []netip.AddrPort `json:"storage,omitempty"`
	// UnknownStorage means that the host may contact other servers too, as for a CSI volume.
	UnknownStorage bool `json:"unknownStorage,omitempty"`
}

// StatusRequest asks for the status. If Version is the current one, the agent waits up to 20 seconds for a change.
type StatusRequest struct {
	Version string `json:"version,omitempty"`
}

// CleanupReport is noded's progress in the cleanup after a lost lease.
type CleanupReport struct {
	// Lease is the value of Status.Cleanup.
	Lease string `json:"lease"`
	// Killed means that every process of the fenced pods has been sent SIGKILL. The agent then thaws them, because a
	// frozen process cannot exit with cgroup v1. The packet filter stays closed.
	Killed bool `json:"killed,omitempty"`
	// Done means that the pods are gone and their unwritten data is discarded. The agent then opens the packet filter.
	Done bool `json:"done,omitempty"`
	// Problem says why the cleanup is not done, and what to do.
	Problem string `json:"problem,omitempty"`
}

// Status is the state of the agent.
type Status struct {
	// Version changes whenever a field other than Remaining and Witnesses does, and when the agent restarts.
	Version string `json:"version"`
	// Disabled means that the control plane has said that fencing is off, and that the lease is released.
	Disabled bool `json:"disabled,omitempty"`
	// HasWorkloads is false until the agent has a complete list of pods.
	HasWorkloads bool `json:"hasWorkloads"`
	// MayStart is whether fenced pods may start.
	MayStart bool `json:"mayStart"`
	// Exempt holds the UIDs of the pods whose exemption the control plane has recorded.
	Exempt []string `json:"exempt,omitempty"`
	// Cleanup is the ID of a lost lease. While it is set, noded must remove every pod that is not exempt or static.
	Cleanup string `json:"cleanup,omitempty"`
	// Blocked means that the fenced pods are frozen and cut off.
	Blocked bool `json:"blocked"`
	// Forced means that an operator has released the lease without the control plane.
	Forced bool `json:"forced,omitempty"`

	Lease      string          `json:"lease,omitempty"`
	Armed      bool            `json:"armed"`
	Remaining  time.Duration   `json:"remainingNanoseconds"`
	Witnesses  []WitnessHealth `json:"witnesses,omitempty"`
	FencedPods int             `json:"fencedPods"`
	// HostTrafficPods names the fenced pods because of which an expiry blocks most of the host's own traffic.
	HostTrafficPods []string `json:"hostTrafficPods,omitempty"`
	// Watchdog is the name of the watchdog in use, and NoWatchdog the reason why an armed node has none.
	Watchdog   string   `json:"watchdog,omitempty"`
	NoWatchdog string   `json:"noWatchdog,omitempty"`
	Problems   []string `json:"problems,omitempty"`
}

// WitnessHealth describes one witness of the node's lease.
type WitnessHealth struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	// Problem is empty if the witness renewed the lease at the last attempt.
	Problem string `json:"problem,omitempty"`
}

// Summary describes the state of the lease for an operator.
func (s Status) Summary() string {
	switch {
	case s.Cleanup != "":
		return "the lease is lost; noded is removing the fenced pods"
	case s.Blocked:
		return "the lease has expired; the fenced pods are frozen and cut off"
	case s.Forced:
		return "the lease was released by force; pods run without it until the control plane answers"
	case s.Disabled:
		return "fencing is off"
	case s.Armed:
		return "the lease is armed"
	case s.Lease == "":
		return "waiting for a lease from the control plane; fenced pods cannot start"
	case !s.HasWorkloads:
		return "the lease is not armed, because noded has not listed its pods yet"
	default:
		return "the lease is not armed, so the cluster cannot fence this node"
	}
}
