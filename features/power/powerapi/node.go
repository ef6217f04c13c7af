package powerapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket.
var (
	PowerRoute = hostapi.Define[PowerQuery, PowerStatus](hostapi.Spec{
		Method: "GET", Path: PowerPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	RequestPowerRoute = hostapi.Define[PowerRequest, PowerProgress](hostapi.Spec{
		Method: "POST", Path: PowerPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested a power action for a node", DryRun: true, MaxRequestBytes: 64 << 10,
	})
)

// PowerPath is the admin socket's route for the power of a host.
const PowerPath = "/v1/power"

// PowerRequest asks to switch a host.
type PowerRequest struct {
	Node string `json:"node"`
	// Action is "on", "off" or "cycle".
	Action string `json:"action"`
	Reason string `json:"reason,omitempty"`
	// Hard cuts the power without a shutdown.
	Hard bool `json:"hard,omitempty"`
	// Force allows switching off a node that has workloads.
	Force bool `json:"force,omitempty"`
}

// PowerStatus is the output of `controld node power status`. Its fields are those of a Machine's status.
type PowerStatus struct {
	Node    string         `json:"node"`
	Method  string         `json:"method"`
	Power   string         `json:"power"`
	Reason  string         `json:"reason,omitempty"`
	Problem string         `json:"problem,omitempty"`
	Request *PowerProgress `json:"request,omitempty"`
	// NoProofOfOff says why fencing and Node removal cannot rely on a Redfish BMC that otherwise works. Only a probe sets it.
	NoProofOfOff string `json:"noProofOfOff,omitempty"`
}

// PowerProgress is the state of a host's latest power request.
type PowerProgress struct {
	ID        string    `json:"id"`
	Action    string    `json:"action"`
	Requester string    `json:"requester"`
	Time      time.Time `json:"time"`
	// Phase is Pending, PoweringOff, PoweringOn, Succeeded or Failed.
	Phase   string `json:"phase"`
	Message string `json:"message,omitempty"`
}

// Power returns the power of a host. With probe, this peer asks the BMC instead of reporting the leader's last result.
func (c Client) Power(ctx context.Context, node string, probe bool) (PowerStatus, error) {
	return hostapi.Call(ctx, c.admin, PowerRoute, PowerQuery{Node: node, Probe: probe})
}

// RequestPower stores a request for the leader. It does not wait for the result.
func (c Client) RequestPower(ctx context.Context, request PowerRequest) (PowerProgress, error) {
	return hostapi.Call(ctx, c.admin, RequestPowerRoute, request)
}

// PowerQuery has the arguments of Admin.Power.
type PowerQuery struct {
	Node  string `query:"node"`
	Probe bool   `query:"probe"`
}
