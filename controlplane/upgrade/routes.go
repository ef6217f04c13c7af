package upgrade

import (
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes of `controld upgrade`.
var (
	ProgressRoute = hostapi.Define[ProgressQuery, CompactProgress](hostapi.Spec{
		Method: "GET", Path: "/v1/upgrade", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
		Timeout: 2 * time.Second,
	})
	BeginRoute = hostapi.Define[Request, CompactProgress](hostapi.Spec{
		Method: "POST", Path: "/v1/upgrade", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Started the preflight check of an upgrade", DryRun: true, MaxRequestBytes: 1 << 20,
	})
	CommandRoute = hostapi.Define[CommandRequest, CompactProgress](hostapi.Spec{
		Method: "POST", Path: "/v1/upgrade/{word}", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Sent the command {word} to the upgrade", DryRun: true,
	})
)

// ProgressQuery selects an upgrade. An empty ID means the current one.
type ProgressQuery struct {
	ID string `query:"id"`
}

// CommandRequest is a command for the current upgrade, such as pause or cancel, with the hosts to skip.
type CommandRequest struct {
	Command string   `path:"word"`
	Skip    []string `query:"skip"`
}
