package upgrade

import (
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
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
	KubernetesRoute = hostapi.Define[hostapi.None, KubernetesStatus](hostapi.Spec{
		Method: "GET", Path: "/v1/kubernetes", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
	})
	FinishRoute = hostapi.Define[hostapi.None, KubernetesStatus](hostapi.Spec{
		Method: "POST", Path: "/v1/kubernetes/finish", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Requested the next Kubernetes minor version", DryRun: true,
	})
	// ForgetRequestsRoute returns the number of deleted records.
	ForgetRequestsRoute = hostapi.Define[hostapi.None, int](hostapi.Spec{
		Method: "POST", Path: "/v1/kubernetes/forget-requests", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: "Deleted the recorded requests for alpha and beta APIs",
	})
)

// KubernetesStatus is the cluster's Kubernetes minor version.
type KubernetesStatus struct {
	Version string `json:"version"`
	// State and Progress are empty unless the cluster is moving to that version.
	State    operation.State `json:"state,omitempty"`
	Progress string          `json:"progress,omitempty"`
	// Snapshot is the path of the snapshot that this request took.
	Snapshot string `json:"snapshot,omitempty"`
}

// ProgressQuery selects an upgrade. An empty ID means the current one.
type ProgressQuery struct {
	ID string `query:"id"`
}

// CommandRequest is a command for the current upgrade, such as pause or cancel, with the hosts to skip.
type CommandRequest struct {
	Command string   `path:"word"`
	Skip    []string `query:"skip"`
	// AcceptRevoked allows a rollback to a release that accepts revoked certificates.
	AcceptRevoked bool `query:"acceptRevoked"`
}
