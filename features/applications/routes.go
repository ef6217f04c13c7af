package applications

import "github.com/tripod-cluster/tripod/internal/hostapi"

// Both routes return the status of all applications. They use the Kubernetes API, which waits for the store itself.
var (
	StatusRoute = hostapi.Define[hostapi.None, []Status](hostapi.Spec{
		Method: "GET", Path: "/v1/applications", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	ChangeRoute = hostapi.Define[ChangeRequest, []Status](hostapi.Spec{
		Method: "POST", Path: "/v1/applications", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Installed, removed or synced applications",
	})
)

// AllPeersRoute is like StatusRoute, but also asks the other peers which of their files they cannot use.
var AllPeersRoute = hostapi.Define[hostapi.None, AllPeersStatus](hostapi.Spec{
	Method: "GET", Path: "/v1/applications/all-peers", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
})

// EndHoldRoute forgets the LostChanges, so that later changes of applications run their Jobs and hooks.
var EndHoldRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
	Method: "POST", Path: "/v1/applications/end-hold", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	Timeline: "Ended the hold on the Jobs and hooks of applications",
})

// AllPeersStatus is the response of AllPeersRoute.
type AllPeersStatus struct {
	Applications []Status `json:"applications"`
	// Unanswered has the error of each peer that could not be asked, by its name.
	Unanswered map[string]string `json:"unanswered,omitempty"`
}

// ChangeRequest names an application to install or to remove. If it names none, all applications are synced.
type ChangeRequest struct {
	Install string `query:"install"`
	Remove  string `query:"remove"`
	// FilesDeleted says that the caller has just deleted the files of Remove, so their objects have not moved to another file.
	FilesDeleted bool `query:"filesDeleted"`
	// Hooks is "false" for a removal that skips the application's hooks.
	Hooks string `query:"hooks"`
}
