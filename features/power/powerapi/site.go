package powerapi

import (
	"context"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of `controld poweroff`, which a UPS must be able to run without a quorum. It records its own timeline entries.
var (
	PoweroffProgressRoute = hostapi.Define[hostapi.None, PoweroffProgress](hostapi.Spec{
		Method: "GET", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	PoweroffRoute = hostapi.Define[PoweroffRequest, PoweroffPlan](hostapi.Spec{
		Method: "POST", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded,
	})
	CancelPoweroffRoute = hostapi.Define[hostapi.None, PoweroffCancellation](hostapi.Spec{
		Method: "DELETE", Path: PoweroffPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: hostapi.NotRecorded,
	})
)

// PoweroffPath is the admin route of `controld poweroff`.
const PoweroffPath = "/v1/poweroff"

// PoweroffRequest asks for a power-off of the whole site.
type PoweroffRequest struct {
	// Deadline is the time after which all hosts must be off.
	Deadline time.Duration `json:"deadline"`
	DryRun   bool          `json:"dryRun,omitempty"`
}

// PoweroffPlan describes what a power-off does.
type PoweroffPlan struct {
	Phases []PoweroffPhase `json:"phases"`
	Notes  []string        `json:"notes,omitempty"`
}

// PoweroffPhase is one phase of a PoweroffPlan.
type PoweroffPhase struct {
	Name        string        `json:"name"`
	LatestStart time.Duration `json:"latestStart"`
	// Subjects summarizes the pods or hosts of the phase.
	Subjects string `json:"subjects"`
}

// PoweroffProgress is the state of the power-off that a peer coordinates.
type PoweroffProgress struct {
	// Phases names the phases that have begun. It is empty if no power-off is in progress.
	Phases   []string `json:"phases,omitempty"`
	Problems []string `json:"problems,omitempty"`
	// Done is set when the peers are about to power off.
	Done bool `json:"done,omitempty"`
}

// PoweroffCancellation is the result of a cancellation.
type PoweroffCancellation struct {
	// Found is false if this peer knew of no power-off and no power-on.
	Found    bool     `json:"found"`
	Problems []string `json:"problems,omitempty"`
}

// Poweroff starts a power-off of the site, or joins the one in progress. It does not wait.
func (c Client) Poweroff(ctx context.Context, request PoweroffRequest) (plan PoweroffPlan, err error) {
	return hostapi.Call(ctx, c.admin, PoweroffRoute, request)
}

// PoweroffProgress returns the progress of the power-off that was started on this peer.
func (c Client) PoweroffProgress(ctx context.Context) (progress PoweroffProgress, err error) {
	return hostapi.Call(ctx, c.admin, PoweroffProgressRoute, hostapi.None{})
}

// CancelPoweroff cancels a power-off, or ends the wait for missing hosts after a power-on.
func (c Client) CancelPoweroff(ctx context.Context) (result PoweroffCancellation, err error) {
	return hostapi.Call(ctx, c.admin, CancelPoweroffRoute, hostapi.None{})
}
