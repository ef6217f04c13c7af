package report

import "github.com/tripod-cluster/tripod/internal/hostapi"

// PageRoute returns the HTML page, which reports on what the peer can reach.
var PageRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{
	Method: "GET", Path: "/v1/report", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
})
