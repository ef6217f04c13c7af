package doctor

import "github.com/tripod-cluster/tripod/internal/hostapi"

// RunRoute runs `controld doctor`, which changes nothing and reports on what it can reach.
var RunRoute = hostapi.Define[Options, Report](hostapi.Spec{
	Method: "POST", Path: "/v1/doctor", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	Timeline: hostapi.NotRecorded, MaxRequestBytes: 1 << 20,
})
