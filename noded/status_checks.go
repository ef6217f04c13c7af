package noded

import (
	"context"
	"path/filepath"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/host/kerneltables"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/noded/internal/diagnostics/hostcheck"
	nodenetworks "github.com/tripod-cluster/tripod/noded/internal/networks"
)

// hostWarnings repeats the preflight checks whose results explain failures of a node that is Ready.
func (d *daemon) hostWarnings(ctx context.Context) (warnings []health.Warning) {
	stateDir := d.config().StateDir
	report := health.Report{hostcheck.ExecutableVolumes(filepath.Join(stateDir, "pods")), bootstrap.Paths{Root: stateDir}.CheckIdentity()}
	// Routes into the cluster's CIDRs are left out, because an operator or another CNI may route the pods.
	report = append(report, health.Report{checkNetworkOverlap(d.networks.Active)}.With(health.StatusFailed)...)
	if settings, err := d.agent.RuntimeSettings(ctx); err == nil {
		report = append(report, hostcheck.Mirrors(settings), hostcheck.Proxy(settings, d.node.Peers.Serving()))
	}
	for _, result := range report {
		if result.Status != health.StatusOK {
			warnings = append(warnings, health.New(health.HostSettingRisky, d.node.Name, result.String()).WithSubject(result.Check))
		}
	}
	if cluster := d.networks.Reported(); cluster != nil && d.podNetwork.Other() == "" {
		warnings = append(warnings, health.FromMessages(health.HostSettingRisky, d.node.Name, nodenetworks.PodNetworkWarnings(d.networks.Active.Pods, cluster.Pods)...)...)
	}
	return append(warnings, health.FromMessages(health.NodeKernelTableFull, d.node.Name, kerneltables.Warnings()...)...)
}
