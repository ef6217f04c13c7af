package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/features/diagnostics/node/hostcheck"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/network"
	"github.com/tripod-cluster/tripod/nodeagent/node"
)

// Preflight checks whether this host can be a node of a cluster. It needs root, and changes nothing.
type Preflight struct {
	Config  config.Config
	Cluster bootstrap.Cluster
}

// All runs the checks of `noded preflight`.
func (p Preflight) All(ctx context.Context) health.Report {
	paths := bootstrap.Paths{Root: p.Config.StateDir}
	_, err := os.Stat(paths.ClientCert())
	return health.Run(
		func() []health.Result {
			return append(p.checkHost(ctx, err != nil), p.checkConfig(), paths.CheckIdentity())
		},
		func() []health.Result { return bootstrap.CheckPeer(ctx, p.Cluster.Peers) },
		func() []health.Result { return p.checkPorts(ctx) },
	)
}

func (p Preflight) checkPorts(ctx context.Context) (report health.Report) {
	status, err := GetStatus(ctx)
	if err != nil && !IsNotRunning(err) {
		return append(report, health.CheckPort.Fail("cannot check the ports of the running noded: "+err.Error(), "try again, and see `noded status`"))
	}
	if err != nil {
		return append(report, preflight.Port(p.Config.APIAddress(), "port in noded.yaml"), preflight.Port(p.Config.HealthAddress(), "healthPort in noded.yaml"))
	}
	report = append(report, health.CheckPort.Pass("noded is listening on its ports"))
	if status.Reachability != nil {
		report = append(report, status.Reachability.result())
	}
	return report
}

// ForJoin runs the checks that bootstrap.Join does not make itself.
func (p Preflight) ForJoin(ctx context.Context) health.Report { return p.checkHost(ctx, true) }

func (p Preflight) checkHost(ctx context.Context, beforeJoin bool) health.Report {
	var host hostcheck.Host
	stateDir := p.Config.StateDir
	runtime, imageDir := hostcheck.Containerd{Config: p.Config, Peers: p.Cluster.Peers, BeforeJoin: beforeJoin}.Check(ctx)
	report := append(health.Report{preflight.Release("")}, host.Kernel()...)
	report = append(report, host.Cgroups(), preflight.Clock(),
		p.checkDiskSpace(imageDir), preflight.FsyncLatency(health.CheckFsyncLatency, "", stateDir, health.NodeMaxFsync), hostcheck.ExecutableVolumes(filepath.Join(stateDir, "pods")),
		p.checkNetworks(), p.checkAddress(), host.Resolver(), host.Multipath(), hostcheck.Programs(), host.CNIPlugins(p.Config.Network.CNIBinDirs))
	return append(append(report, runtime...), p.checkLeftovers(ctx)...)
}

func (p Preflight) checkLeftovers(ctx context.Context) health.Report {
	_, err := os.Stat(bootstrap.Paths{Root: p.Config.StateDir}.ClientCert())
	joined := err == nil || hostcheck.NodedHasRun()
	var others preflight.Distributions
	report := others.Units()
	if !joined {
		report = append(report, others.Pods()...)
	}
	if !joined && p.Config.Network.Mode != string(network.ModeNone) {
		for _, path := range network.OverridingCNIConfigs(p.Config.Network.CNIConfDir) {
			report = append(report, health.CheckLeftovers.Warn("the CNI configuration "+path+" would replace the built-in pod network",
				"unless this cluster uses that CNI, run `rm '"+strings.ReplaceAll(path, "'", `'\''`)+"'` and repeat the check"))
		}
	}
	cidrs, _ := p.cidrs()
	kernel := hostcheck.NetworkLeftovers{Config: p.Config, PodCIDRs: cidrs.Pods, ServiceCIDRs: cidrs.Services, Joined: joined}
	return preflight.OrNoLeftovers(report, kernel.Check(ctx), others.Files())
}

func (p Preflight) checkConfig() health.Result {
	if err := errors.Join(p.Config.Doubts, Check(p.Config)); err != nil {
		return health.CheckConfiguration.Fail(strings.ReplaceAll(err.Error(), "\n", "; "), "correct noded.yaml")
	}
	return health.CheckConfiguration.Pass("this host can apply noded.yaml")
}

// checkDiskSpace fails if the node would have the condition DiskPressure.
func (p Preflight) checkDiskSpace(imageDir string) health.Result {
	agent := withPodSettings(p.Config, nodeagent.Config{})
	shortages := node.DiskShortages(node.Config{RootDir: p.Config.StateDir, EvictionHard: agent.EvictionHard, Eviction: agent.Eviction}, imageDir)
	if len(shortages) == 0 {
		return preflight.DiskSpace("", p.Config.StateDir, 0, health.NodeRecommendedBytes)
	}
	var messages, signals []string
	for _, s := range shortages {
		messages, signals = append(messages, fmt.Sprintf("%s (%s)", s, s.Amount(s.Left))), append(signals, s.Signal)
	}
	return health.CheckDiskSpace.Fail("DiskPressure keeps pods off this node, because "+strings.Join(messages, ", and "),
		"free some space, or set a lower "+strings.Join(signals, " and ")+" under evictionHard in noded.yaml")
}

// cidrs returns the CIDRs that noded would use, assuming the defaults if the cluster's are not known.
func (p Preflight) cidrs() (cidrs networks.Networks, known bool) {
	cidrs = p.Cluster.Networks
	if known = cidrs.CheckComplete() == nil; !known {
		cidrs = networksnode.Default(p.Cluster.Peers)
	}
	return cidrs.With(p.Config.Networks()), known
}

func (p Preflight) checkNetworks() health.Result {
	cidrs, known := p.cidrs()
	result := checkNetworkOverlap(cidrs)
	if !known {
		result.Message += " (assuming the default CIDRs)"
		result = result.Tolerated()
	}
	return result
}

func checkNetworkOverlap(cidrs networks.Networks) health.Result {
	return preflight.Networks(cidrs.All(), "move that network of the host out of the cluster's CIDRs, or create the cluster with other CIDRs")
}

func (p Preflight) checkAddress() health.Result {
	cidrs, _ := p.cidrs()
	if p.Config.NodeIP == "" && len(p.Cluster.Peers) == 0 {
		return health.CheckAddress.Warn("the node's address depends on the route to the peers, and no peer is known", "run `noded preflight HOST` with the address of a peer")
	}
	address, reason, err := readdressnode.NodeIP(p.Config, cidrs.First(), p.Cluster.Peers)
	switch {
	case err != nil:
		return health.CheckAddress.Fail(err.Error(), "check `ip route get` for the address of a peer")
	case !readdressnode.IsLocalAddress(address):
		return health.CheckAddress.Fail(fmt.Sprintf("no interface of this host has the address %s", address), "correct nodeIP in noded.yaml")
	}
	return health.CheckAddress.Pass(fmt.Sprintf("the node uses %s, %s", address, reason))
}
