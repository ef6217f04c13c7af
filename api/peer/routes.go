package peer

import (
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// This file has the routes of the peer itself. A feature defines its routes in its own folder.

// The routes that report or change the state of Raft itself, and are needed when there is no quorum.
var (
	StatusRoute = hostapi.Define[hostapi.None, Status](hostapi.Spec{
		Method: "GET", Path: "/v1/status", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
	StepDownRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/step-down", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Transferred the leadership", DryRun: true,
	})
	AgreeRoute = hostapi.Define[ClusterIDRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/agree", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Asked the peers to accept a restore",
	})
	FollowRoute = hostapi.Define[ClusterIDRequest, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/follow", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Chose the cluster to follow after a split brain",
	})
)

// The routes that use the Kubernetes API, which starts only when the store has caught up.
var (
	WhyRoute = hostapi.Define[WhyQuery, Why](hostapi.Spec{
		Method: "GET", Path: "/v1/why", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
)

// The routes that check the store themselves, so that they can offer a local result.
var (
	SaveSnapshotRoute = hostapi.Define[SnapshotQuery, SavedSnapshot](hostapi.Spec{
		Method: "POST", Path: "/v1/snapshots", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
		Timeline: "Saved a snapshot",
	})
)

// ClusterIDRequest names a cluster by its ID of 16 hex digits.
type ClusterIDRequest struct {
	ClusterID string `json:"clusterID"`
}

// WhyQuery names the object to explain.
type WhyQuery struct {
	Kind      string `query:"kind"`
	Namespace string `query:"namespace"`
	Name      string `query:"name"`
}

// SnapshotQuery says whether a peer that cannot catch up saves what it has.
type SnapshotQuery struct {
	AllowStale bool `query:"allowStale"`
}
