package fencing

import "time"

// Nodes of different versions rely on each other's timing, so Duration may never grow and Margin may never shrink.
const (
	// Duration is the shortest lease time. The lease time is how long a renewal lasts, counted from before its request
	// was sent.
	Duration = 6 * time.Second
	// MaxLeaseTime is the longest lease time.
	MaxLeaseTime = 5 * time.Minute
	// Margin is the leader's additional wait for clock drift and for writes in flight.
	Margin = 3 * time.Second
	// RenewInterval is the time between two renewals at the witnesses.
	RenewInterval = time.Second
	// SyncInterval is the longest time between two requests of a holder to the control plane.
	SyncInterval = 30 * time.Second
	// SuspectAfter is the silence after which a witness reports a holder to the control plane.
	SuspectAfter = 3 * time.Second
	// MaxWitnesses is the number of witnesses of a lease in a cluster with enough nodes.
	MaxWitnesses = 4
)

const (
	// Annotation has the value Enabled on every Node while fencing is on. A pod opts out with the value Disabled.
	Annotation = "tripod.dev/fencing"
	Enabled    = "enabled"
	Disabled   = "disabled"
	// TaintValue marks an out-of-service taint that fencing set, as opposed to an operator.
	TaintValue = "fenced"
)

// DefaultWitnessPort is the TCP port of a witness.
const DefaultWitnessPort = 10261

// WitnessRef says where a witness listens.
type WitnessRef struct {
	Node string `json:"node"`
	// ID changes when the witness loses its stored revocations.
	ID string `json:"id"`
	// Address is an IP address and a port.
	Address string `json:"address"`
}

// SyncRequest asks the control plane to grant or renew the sender's lease.
type SyncRequest struct {
	Holder         string   `json:"holder"`
	Sequence       uint64   `json:"sequence"`
	Lease          string   `json:"lease,omitempty"`
	WitnessVersion uint64   `json:"witnessVersion,omitempty"`
	Armed          bool     `json:"armed,omitempty"`
	Exempt         []string `json:"exempt,omitempty"`
	// ArmedFor replaces Armed if the lease time is longer than Duration. See Lease.ArmedFor.
	ArmedFor time.Duration `json:"armedForNanoseconds,omitempty"`
	// CleanedUp is the revoked lease whose pods the node has removed.
	CleanedUp string     `json:"cleanedUp,omitempty"`
	Report    NodeReport `json:"report"`
}

// IsArmed reports whether the request allows the leader to fence the node.
func (r SyncRequest) IsArmed() bool { return r.Armed || r.ArmedFor > 0 }

// NodeReport is what a node says about itself. Safety does not depend on it.
type NodeReport struct {
	// WitnessID and WitnessPort describe the node's own witness. The address comes from the Node object.
	WitnessID   string `json:"witnessID,omitempty"`
	WitnessPort int    `json:"witnessPort,omitempty"`
	// Unresponsive names the node's witnesses that have not answered for Duration.
	Unresponsive []string `json:"unresponsive,omitempty"`
	// Watchdog is the name of the watchdog in use, if any.
	Watchdog string `json:"watchdog,omitempty"`
	// Problem says why the node cannot arm its lease or finish a cleanup, and what to do.
	Problem string `json:"problem,omitempty"`
	// FollowsLeaseTime is always true. Without it, a peer of 0.2.0 advises upgrading the node.
	FollowsLeaseTime bool   `json:"followsLeaseTime,omitempty"`
	Bonds            []Bond `json:"bonds,omitempty"`
}

// Bond describes a bonded network interface with at least two members.
type Bond struct {
	Name string `json:"name"`
	// Failover is how long the bond may keep using a failed member. It is 0 if the bond does not monitor its members, or
	// if its settings cannot be read.
	Failover time.Duration `json:"failoverNanoseconds,omitempty"`
	SlowLACP bool          `json:"slowLACP,omitempty"`
}

// SyncResponse is the committed record after a SyncRequest.
type SyncResponse struct {
	Lease Lease `json:"lease"`
	// Enabled is false if fencing is off, in which case the holder releases its lease.
	Enabled bool `json:"enabled"`
	// LeaseTime is the cluster's setting. Zero means Duration.
	LeaseTime time.Duration `json:"leaseTimeNanoseconds,omitempty"`
	// SyncAfterSeconds asks for the next request sooner than SyncInterval, because witnesses are expected to change.
	SyncAfterSeconds int `json:"syncAfterSeconds,omitempty"`
}

// LeaseRef identifies a lease.
type LeaseRef struct {
	Node  string `json:"node"`
	Lease string `json:"lease"`
}

// SuspectReport lists leases that a witness has not renewed for SuspectAfter. It only prompts the leader to check.
type SuspectReport struct {
	Leases []LeaseRef `json:"leases"`
}

// RenewRequest asks a witness to renew the sender's lease.
type RenewRequest struct {
	Lease     string `json:"lease"`
	WitnessID string `json:"witnessID"`
}

// RenewResponse is a witness's answer. After a refusal, the holder asks the control plane for the reason.
type RenewResponse struct {
	Renewed bool `json:"renewed"`
}

// WitnessStatus is what a witness knows about a lease.
type WitnessStatus struct {
	// Silence is a lower bound of the time since the witness last renewed a lease of the node.
	Silence time.Duration `json:"silenceNanoseconds"`
	// Revoked means that the witness will never renew the lease again.
	Revoked bool `json:"revoked"`
}
