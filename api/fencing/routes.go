package fencing

import "github.com/tripod-cluster/tripod/internal/hostapi"

// WitnessRoute is the type of StatusRoute and RevokeRoute.
type WitnessRoute = hostapi.Route[LeaseRef, WitnessStatus]

// All routes use mutual TLS. A node's name always comes from its client certificate.
var (
	// SyncRoute grants or renews a lease through Raft.
	SyncRoute = hostapi.Define[SyncRequest, SyncResponse](peerSpec("/tripod/v1/fencing/lease"))
	// SuspectsRoute reports silent holders to a peer.
	SuspectsRoute = hostapi.Define[SuspectReport, hostapi.None](peerSpec("/tripod/v1/fencing/suspects"))
	// RenewRoute renews a lease at a witness.
	RenewRoute = hostapi.Define[RenewRequest, RenewResponse](witnessSpec("/v1/renew", hostapi.Nodes))
	// StatusRoute returns what a witness knows about a lease, and RevokeRoute revokes the lease first.
	StatusRoute = hostapi.Define[LeaseRef, WitnessStatus](witnessSpec("/v1/status", hostapi.Peers))
	RevokeRoute = hostapi.Define[LeaseRef, WitnessStatus](witnessSpec("/v1/revoke", hostapi.Peers))
)

// peerSpec declares a stream, which bypasses priority and fairness, so that an overloaded API server still renews leases.
func peerSpec(path string) hostapi.Spec {
	return hostapi.Spec{
		Method: "POST", Path: path, Listener: hostapi.PeerAPI, Caller: hostapi.Nodes, NodeRole: "tripod:node-fencing",
		Stream: true, Timeout: Duration, MaxRequestBytes: 128 << 10,
	}
}

func witnessSpec(path string, caller hostapi.Caller) hostapi.Spec {
	return hostapi.Spec{
		Method: "POST", Path: path, Listener: hostapi.WitnessPort, Caller: caller,
		MaxRequestBytes: 1 << 10, MaxResponseBytes: 128 << 10, Errors: hostapi.ErrorFormat{PlainText: true},
	}
}
