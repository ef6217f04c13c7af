// Package peerapi has the routes that noded calls on a peer's API port. They are apart from their features, so that the
// API server can derive the nodes' permissions from them without importing those features.
package peerapi

import (
	"net/url"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/upkeepapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

var (
	// NodeFeedRoute and PolicyFeedRoute are the streams of api/nodefeed and dataplane/netpolicy/feed.
	NodeFeedRoute = hostapi.Define[url.Values, hostapi.Raw](hostapi.Spec{
		Path: "/tripod/v1/nodes", Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-feed", Stream: true,
	})
	PolicyFeedRoute = hostapi.Define[url.Values, hostapi.Raw](hostapi.Spec{
		Path: "/tripod/v1/policies", Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-policies", Stream: true,
	})
	// TrustRoute returns the CAs. Every authenticated user is authorized for it.
	TrustRoute = hostapi.Define[hostapi.None, pki.Trust](hostapi.Spec{Method: "GET", Path: pki.TrustPath, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})
	// NetworksRoute and SecurityRoute return the cluster's current settings.
	NetworksRoute = hostapi.Define[hostapi.None, networks.Networks](hostapi.Spec{
		Path: networks.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, NodeRole: "tripod:node-networks",
	})
	SecurityRoute = hostapi.Define[hostapi.None, security.Record](hostapi.Spec{
		Path: security.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, NodeRole: "tripod:node-security",
	})
	// DesiredStateRoute waits for a change of the node's upgrade task, and UpkeepReportRoute stores the result.
	DesiredStateRoute = hostapi.Define[DesiredStateQuery, upkeepapi.DesiredState](hostapi.Spec{
		Method: "GET", Path: upkeepapi.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-supply", Stream: true,
	})
	UpkeepReportRoute = hostapi.Define[upkeepapi.Report, hostapi.None](hostapi.Spec{
		Method: "POST", Path: upkeepapi.Path, Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-supply", Stream: true, MaxRequestBytes: 256 << 10,
	})
	// ReachabilityRoute makes the peer connect to the calling node's kubelet API.
	ReachabilityRoute = hostapi.Define[hostapi.None, Reachability](hostapi.Spec{
		Path: "/tripod/v1/reachability", Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-reachability", MaxResponseBytes: 64 << 10,
	})
)

// DesiredStateQuery has the tag of the state that the node already has.
type DesiredStateQuery struct {
	After string `query:"after"`
}

// Reachability is the result of a peer's attempt to connect to a node.
type Reachability struct {
	Address   string `json:"address"`
	Reachable bool   `json:"reachable"`
	Error     string `json:"error,omitempty"`
}
