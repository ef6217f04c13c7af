package report

import "github.com/tripod-cluster/tripod/internal/hostapi"

// The routes of `controld whatif` and of the warnings in `controld status`.
var (
	Route = hostapi.Define[Query, Report](hostapi.Spec{
		Method: "GET", Path: "/v1/whatif", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
	WarningsRoute = hostapi.Define[hostapi.None, Warnings](hostapi.Spec{
		Method: "GET", Path: "/v1/whatif-warnings", Listener: hostapi.AdminSocket, Store: hostapi.NeedsLoadedStore,
	})
)

// Query selects a page of a Report. After is the Continue value of the previous page.
type Query struct {
	Host  string `query:"host"`
	Drain bool   `query:"drain"`
	After string `query:"after"`
}
