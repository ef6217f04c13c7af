package daemon

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/hostcheck"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	"github.com/tripod-cluster/tripod/internal/host/kerneltables"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

// hostWarnings repeats the preflight checks whose results explain failures of a node that is Ready.
func (h *healthChecker) hostWarnings(ctx context.Context) (warnings []health.Warning) {
	stateDir := h.node.Config().StateDir
	report := health.Report{hostcheck.ExecutableVolumes(filepath.Join(stateDir, "pods")), bootstrap.Paths{Root: stateDir}.CheckIdentity()}
	// Routes into the cluster's CIDRs are left out, because an operator or another CNI may route the pods.
	report = append(report, health.Report{checkNetworkOverlap(h.networks.Active)}.With(health.StatusFailed)...)
	if settings, err := h.agent.RuntimeSettings(ctx); err == nil {
		report = append(report, hostcheck.Mirrors(settings), hostcheck.OCIRuntime(settings, h.node.Config().OCIRuntime), hostcheck.Proxy(settings, h.node.Peers.Serving()))
	}
	for _, result := range report {
		if result.Status != health.StatusOK {
			warnings = append(warnings, health.New(health.HostSettingRisky, h.node.Name, result.String()).WithSubject(result.Check))
		}
	}
	kernel := hostcheck.NetworkLeftovers{Config: h.node.Config(), ServiceCIDRs: h.networks.Active.Services, Joined: true}
	for _, result := range append(preflight.Distributions{}.Units(), kernel.Check(ctx)...) {
		warnings = append(warnings, health.New(health.HostLeftovers, h.node.Name, result.String()).WithSubject(strings.Fields(result.Message)[0]))
	}
	if cluster := h.networks.Reported(); cluster != nil && h.podNetwork.Other() == "" {
		warnings = append(warnings, health.FromMessages(health.HostSettingRisky, h.node.Name, networksnode.PodNetworkWarnings(h.networks.Active.Pods, cluster.Pods)...)...)
	}
	return append(warnings, health.FromMessages(health.NodeKernelTableFull, h.node.Name, kerneltables.Warnings()...)...)
}
