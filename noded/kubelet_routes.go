package noded

import (
	"context"

	"github.com/tripod-cluster/tripod/disks"
	"github.com/tripod-cluster/tripod/internal/diagnostics/evidence"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/readdress/addressmap"
	"github.com/tripod-cluster/tripod/noded/internal/power/poweroff"
	"github.com/tripod-cluster/tripod/supply/relay"
)

// The CSI driver and the blob relay dispatch the paths below these routes.
var (
	disksRoute = hostapi.Define[hostapi.Raw, hostapi.Raw](hostapi.Spec{Path: disks.Path, Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized})
	relayRoute = hostapi.Define[hostapi.None, hostapi.Raw](hostapi.Spec{Method: "GET", Path: relay.Path, Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized})
)

// kubeletRoutes returns the routes that noded adds to the kubelet API.
func (d *daemon) kubeletRoutes() []hostapi.Handler {
	return append(d.prober.Routes(),
		hostapi.HandleRaw(disksRoute, d.storage.driver.Handler().ServeHTTP),
		hostapi.HandleRaw(relayRoute, d.blobRelay().ServeHTTP),
		hostapi.HandleRaw(addressmap.NodeRoute, d.addressChange.ServeHTTP),
		hostapi.Handle(evidence.NodeRoute, d.serveEvidence),
		hostapi.Handle(sitepower.NodeRoute, d.sitePoweroff.Serve),
		hostapi.HandleRaw(sitepower.ShutdownRoute, poweroff.NewHandler(d.node.Log).ServeHTTP),
		hostdiagnostics.NewHandler(hostdiagnostics.NodeRoute),
		hostapi.Handle(hostdiagnostics.WarningsRoute, func(context.Context, hostapi.None) ([]health.Warning, error) { return d.health.Active(), nil }),
	)
}
