package admincredential

import "github.com/tripod-cluster/tripod/internal/hostapi"

// SyncRoute brings the peer's copy of the series up to date, and RevokeRoute starts a new series.
var (
	SyncRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/admin-series/sync", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: hostapi.NotRecorded,
	})
	RevokeRoute = hostapi.Define[hostapi.None, hostapi.None](hostapi.Spec{
		Method: "POST", Path: "/v1/admin-series/revoke", Listener: hostapi.AdminSocket, Store: hostapi.NeedsQuorum,
		Timeline: hostapi.NotRecorded, DryRun: true,
	})
)
