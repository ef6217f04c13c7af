package fencingapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	FencingRoute = hostapi.Define[hostapi.None, FencingStatus](hostapi.Spec{
		Method: "GET", Path: FencingPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
		Timeout: 3 * time.Second,
	})
	SetFencingRoute = hostapi.Define[FencingRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: FencingPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Set the fencing settings", DryRun: true, Timeout: 30 * time.Second, MaxRequestBytes: 128 << 10,
	})
	FenceNodeRoute = hostapi.Define[FenceNodeRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: FenceNodePath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested the fencing of a node", DryRun: true, Timeout: 30 * time.Second, MaxRequestBytes: 128 << 10,
	})
)

// FencingPath is the admin route for fencing. GET returns a FencingStatus, and POST takes a FencingRequest.
const FencingPath = "/v1/fencing"

// FenceNodePath is the admin route that fences a running node. POST takes a FenceNodeRequest.
const FenceNodePath = "/v1/fencing/fence"

// FencingState is the fencing state of one node.
type FencingState string

const (
	// FencingOff means that fencing is disabled and the node's pods do not depend on a lease.
	FencingOff FencingState = "Off"
	// FencingUnarmed means that fencing is enabled, but the node would not be fenced if it failed.
	FencingUnarmed FencingState = "Unarmed"
	// FencingArmed means that the node stops its pods when its lease expires.
	FencingArmed FencingState = "Armed"
	// FencingBlocked means that the node's lease has expired, but the limit on fenced nodes is reached.
	FencingBlocked FencingState = "Blocked"
	// FencingUnproven means that the node is silent, but too few witnesses answer to prove that its lease has expired.
	FencingUnproven FencingState = "Unproven"
	// FencingRevoked means that the leader has revoked the lease and waits for the proof.
	FencingRevoked FencingState = "Revoked"
	// FencingFenced means that the node's pods have provably stopped and may run elsewhere.
	FencingFenced FencingState = "Fenced"
	// FencingReleasing means that fencing is disabled, but the node has not disarmed its lease yet.
	FencingReleasing FencingState = "Releasing"
	// FencingSuspended means that the host was switched off on purpose.
	FencingSuspended FencingState = "Suspended"
)

// FencingStatus is what `controld fencing status -o json` prints.
type FencingStatus struct {
	Enabled bool `json:"enabled"`
	// MaxFenced is the configured limit, a number or a percentage, and Limit is the resulting number of nodes.
	MaxFenced string `json:"maxFenced"`
	Limit     int    `json:"limit"`
	// Fenced is the number of nodes that count against Limit.
	Fenced   int           `json:"fenced"`
	Nodes    []FencingNode `json:"nodes"`
	Warnings []string      `json:"warnings,omitempty"`
	// LeaseSeconds is the configured lease time.
	LeaseSeconds int `json:"leaseSeconds,omitempty"`
	// Paused means that no node is fenced automatically until a power-off of the site has ended.
	Paused bool `json:"paused,omitempty"`
	// Advice lists host settings that do not suit the lease time. It does not affect the exit code.
	Advice []string `json:"advice,omitempty"`
}

// FencingNode is one node in a FencingStatus.
type FencingNode struct {
	Name  string       `json:"name"`
	Ready bool         `json:"ready"`
	State FencingState `json:"state"`
	// Joining is set for a new node that is not Ready yet.
	Joining bool `json:"joining,omitempty"`
	// Reason explains the state, and says what to do if it needs an operator.
	Reason    string   `json:"reason,omitempty"`
	Lease     string   `json:"lease,omitempty"`
	Witnesses []string `json:"witnesses,omitempty"`
	// WitnessesChanging is set until the node has confirmed the witnesses that it should have.
	WitnessesChanging bool `json:"witnessesChanging,omitempty"`
	// Watchdog is the name of the node's watchdog, if it uses one.
	Watchdog   string    `json:"watchdog,omitempty"`
	ExemptPods int       `json:"exemptPods"`
	FencedAt   time.Time `json:"fencedAt,omitzero"`
	// Proof is "witnesses" or "bmc" for a fenced node.
	Proof string `json:"proof,omitempty"`
	// LeaseSeconds is the lease time of an armed lease. LeaseTimeChanging is set until the node has applied the setting.
	LeaseSeconds      int  `json:"leaseSeconds,omitempty"`
	LeaseTimeChanging bool `json:"leaseTimeChanging,omitempty"`
}

// FencingRequest enables or disables fencing.
type FencingRequest struct {
	Enabled bool `json:"enabled"`
	// MaxFenced is a number or a percentage of nodes. If it is empty, the limit does not change.
	MaxFenced string `json:"maxFenced,omitempty"`
	// LeaseTime is a duration such as "40s". If it is empty, the lease time does not change.
	LeaseTime string `json:"leaseTime,omitempty"`
}

// FenceNodeRequest names the node to fence.
type FenceNodeRequest struct {
	Node string `json:"node"`
}

// Fencing returns the fencing state of the cluster.
func (c Client) Fencing(ctx context.Context) (FencingStatus, error) {
	return hostapi.Call(ctx, c.admin, FencingRoute, hostapi.None{})
}

// SetFencing stores the fencing settings. It does not wait for the nodes.
func (c Client) SetFencing(ctx context.Context, request FencingRequest) error {
	return hostapi.Do(ctx, c.admin, SetFencingRoute, request)
}

// FenceNode cordons a node and revokes its lease. It does not wait until the node is fenced.
func (c Client) FenceNode(ctx context.Context, node string) error {
	return hostapi.Do(ctx, c.admin, FenceNodeRoute, FenceNodeRequest{Node: node})
}
