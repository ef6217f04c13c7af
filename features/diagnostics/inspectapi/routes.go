// Package inspectapi defines the routes of `kubectl tripod` on the API port.
package inspectapi

import (
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// ViewerRole is the ClusterRole for the cluster-wide views. Nobody has it by default.
const ViewerRole = "tripod:cluster-viewer"

// The cluster-wide views.
var (
	StatusRoute   = hostapi.Define[hostapi.None, peer.Status](viewSpec("/tripod/v1/inspect/status"))
	WhyRoute      = hostapi.Define[peer.WhyQuery, peer.Why](viewSpec("/tripod/v1/inspect/why"))
	WhatifRoute   = hostapi.Define[report.Query, report.Report](viewSpec("/tripod/v1/inspect/whatif"))
	WarningsRoute = hostapi.Define[hostapi.None, report.Warnings](viewSpec("/tripod/v1/inspect/whatif-warnings"))
	ReportRoute   = hostapi.Define[hostapi.None, Report](viewSpec("/tripod/v1/inspect/report"))
)

// NamespacedWhyRoute gives a filtered answer to a user who may get the object. A RoleBinding cannot grant a
// non-resource URL, so all authenticated users reach the handler, which authorizes the request.
var NamespacedWhyRoute = hostapi.Define[peer.WhyQuery, peer.Why](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/namespaced-why", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized,
})

// Report holds the redacted page.
type Report struct {
	HTML []byte `json:"html"`
}

func viewSpec(path string) hostapi.Spec {
	return hostapi.Spec{
		Method: "GET", Path: path, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, MaxResponseBytes: 128 << 20,
	}
}
