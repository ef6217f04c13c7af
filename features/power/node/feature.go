// Package node stops a node's pods when its host shuts down or the site powers off.
package node

import (
	"context"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/power/hostshutdown"
	"github.com/tripod-cluster/tripod/features/power/node/wakeonlan"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/shutdown"
)

// Feature returns the node's tasks, routes and warning for shutdowns.
func Feature(n *feature.Node, agent *nodeagent.Agent) feature.Feature {
	sequence := newSiteSequence(agent, n.Log)
	handleHostShutdown := func(ctx context.Context) {
		if grace, _ := n.Config().ShutdownGrace(); grace > 0 {
			shutdown.Run(ctx, shutdown.Config{Grace: grace, Close: agent.Close, Open: agent.Open, Log: n.Log})
		}
		<-ctx.Done()
	}
	return feature.Feature{
		Tasks: []feature.Task{feature.Forever("graceful shutdown", handleHostShutdown), {Name: "site power-off", Run: sequence.Run}},
		Routes: []hostapi.Handler{
			hostapi.Handle(sitepower.NodeRoute, sequence.Serve),
			hostapi.HandleRaw(hostshutdown.Route, wakeonlan.NewHandler(n.Log).ServeHTTP),
		},
		Warnings: func() []health.Warning {
			status := sequence.Status()
			if !status.Active() {
				return nil
			}
			return []health.Warning{health.Newf(health.SitePoweringOff, n.Name, "the site is powering off, and is in the %s phase", status.Phase)}
		},
	}
}
