package readdressapi

import (
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// The routes on the admin socket. They must work without a quorum.
var (
	ReaddressStatusRoute = hostapi.Define[ReaddressQuery, ReaddressStatus](hostapi.Spec{
		Method: "GET", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	ReaddressRoute = hostapi.Define[ReaddressRequest, ReaddressStatus](hostapi.Spec{
		Method: "POST", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Requested an address change", MaxRequestBytes: 1 << 20,
	})
	CancelReaddressRoute = hostapi.Define[hostapi.None, ReaddressStatus](hostapi.Spec{
		Method: "DELETE", Path: ReaddressPath, Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Cancelled an address change",
	})
)

// ReaddressPath is the admin route of `controld readdress`. POST takes a ReaddressRequest, GET reports the progress of
// the latest change, and DELETE cancels it. GET searches for manual steps only with the query manual=true.
const ReaddressPath = "/v1/readdress"

// ReaddressRequest asks for an address change.
type ReaddressRequest struct {
	// Mapping holds rules of the form OLD=NEW.
	Mapping []string `json:"mapping"`
	DryRun  bool     `json:"dryRun,omitempty"`
}

// ReaddressPhase is the progress of a whole address change.
type ReaddressPhase string

// The phases of an address change.
const (
	ReaddressNone       ReaddressPhase = "None"       // No change was requested, or this is a dry run.
	ReaddressPlanned    ReaddressPhase = "Planned"    // No peer has its new address yet.
	ReaddressInProgress ReaddressPhase = "InProgress" // Hosts or objects are being updated.
	ReaddressPartial    ReaddressPhase = "Partial"    // Only hosts that are unreachable or have their old address remain.
	ReaddressComplete   ReaddressPhase = "Complete"
)

// AddressState is the progress of one host.
type AddressState string

// The states of a host during an address change.
const (
	AddressPending     AddressState = "Pending" // The host still has its old address, or waits for a peer that does.
	AddressUnreachable AddressState = "Unreachable"
	AddressUpdating    AddressState = "Updating"
	AddressDone        AddressState = "Done"
)

// AddressChange is the change of one host, of the virtual IP, or of one API object.
type AddressChange struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	From string `json:"from"`
	To   string `json:"to"`
	// State is empty if it is not tracked. Problem says why the update of a host fails.
	State   AddressState `json:"state,omitempty"`
	Problem string       `json:"problem,omitempty"`
}

// ReaddressStatus is what `controld readdress -o json` prints.
type ReaddressStatus struct {
	Mapping []string       `json:"mapping,omitempty"`
	Phase   ReaddressPhase `json:"phase"`
	// Cancelled is set if the change was cancelled. The other fields then describe the return to the old addresses.
	Cancelled bool `json:"cancelled,omitempty"`
	// Waiting completes "waiting for" in the phase InProgress.
	Waiting string `json:"waiting,omitempty"`
	// Changes lists everything that a new request changes. Later it lists the peers and the nodes that are not done.
	Changes []AddressChange `json:"changes,omitempty"`
	// Manual lists the settings and objects that name an old address and are not changed automatically.
	Manual []string `json:"manual,omitempty"`
	Notes  []string `json:"notes,omitempty"`
}

// ReaddressQuery says whether the status includes the manual steps.
type ReaddressQuery struct {
	Manual bool `query:"manual"`
}
