package agentapi

import "github.com/tripod-cluster/tripod/internal/hostapi"

// The routes of the socket.
var (
	StatusRoute    = defineRoute[StatusRequest]("/v1/status")
	WorkloadsRoute = defineRoute[Workloads]("/v1/workloads")
	CleanupRoute   = defineRoute[CleanupReport]("/v1/cleanup")
	ReleaseRoute   = defineRoute[hostapi.None]("/v1/release")
)

func defineRoute[Request any](path string) hostapi.Route[Request, Status] {
	return hostapi.Define[Request, Status](hostapi.Spec{
		Method: "POST", Path: path, Listener: hostapi.FencingSocket, MaxRequestBytes: 16 << 20, Errors: hostapi.TextConflict,
	})
}
