package controlplane

import (
	"context"
	"errors"
	"time"

	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/controlplane/internal/hostidentity"
	"github.com/tripod-cluster/tripod/controlplane/internal/leader"
	"github.com/tripod-cluster/tripod/controlplane/internal/networks"
	"github.com/tripod-cluster/tripod/controlplane/internal/readdress"
	"github.com/tripod-cluster/tripod/controlplane/kubeconfig"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// UpdateReaddressedFiles edits controld.yaml and this peer's kubeconfigs after an address change. It requires root.
func UpdateReaddressedFiles(cfg peer.Config, configFile string) error {
	return readdress.UpdateFiles(cfg, configFile, peer.AdminKubeconfig, kubeconfig.BreakGlassPath)
}

func (p *Peer) openAddressState() (*readdress.State, error) {
	ranges, err := p.cfg.LoadBalancerRanges()
	if err != nil {
		return nil, err
	}
	return readdress.Open(p.cfg.StateDir, p.id, ranges...)
}

func (p *Peer) majorityAcceptsPool(ctx context.Context) bool {
	return p.addresses.MajorityAcceptsPool(ctx, p.node)
}

// startReaddress starts this peer's part in address changes. configured is the configuration before
// readdress.FallbackListeners, and usingFallback says whether that changed it.
func (p *Peer) startReaddress(start func(string, func(context.Context) error), o Options, configured peer.Config, usingFallback bool) {
	updater := &readdress.PeerUpdater{State: p.addresses, Raft: p.node, Config: p.cfg, Ready: p.readiness.Ready, CheckNextStart: o.nextStart, Log: p.log}
	start("address history", func(ctx context.Context) error {
		if updater.Monitor(ctx) {
			return networks.ErrRestart
		}
		return nil
	})
	start("replacement check", func(ctx context.Context) error { return p.addresses.WatchReplacement(ctx, p.answersAt) })
	start("address changes", func(ctx context.Context) error {
		if updater.Apply(ctx) {
			return networks.ErrRestart
		}
		return nil
	})
	start("listen addresses", func(ctx context.Context) error {
		if readdress.AwaitListenerChange(ctx, configured, p.id.Address, usingFallback) {
			p.log.Info("this peer's address has disappeared or returned; restarting to open its ports again", "address", p.id.Address)
			return networks.ErrRestart
		}
		return nil
	})
}

// answersAt reports whether a server with this peer's Raft ID listens at an address.
func (p *Peer) answersAt(ctx context.Context, address string) bool {
	_, client, err := p.hostCerts().PeerTLS()
	return err == nil && hostidentity.OriginalAnswers(ctx, peer.Identity{ID: p.id.ID, Address: address}, p.cfg.PeerPort, client)
}

func (p *Peer) readdressService() *readdress.Service {
	return &readdress.Service{
		State: p.addresses, Raft: p.node, Config: p.cfg, Records: records.Store{Local: p.store, Proposer: p.writes},
		ListHosts: p.listHosts, API: p.readdressClient, APINames: p.pkiDir().APINames, Operations: p.operations,
	}
}

func (p *Peer) readdressRoutes() []hostapi.Handler {
	return p.readdressService().Routes()
}

func (p *Peer) readdressTask() *leader.Task {
	updater := &readdress.ClusterUpdater{
		State: p.addresses, Raft: p.node, APIPort: p.cfg.APIPort, Records: records.Store{Local: p.store, Proposer: p.writes},
		Nodes: p.syncedNodes, API: p.readdressClient, Target: p.hostClient().Target, Log: p.log,
	}
	return leader.NewTask("readdress", leader.ReadyAtOnce(updater.Run))
}

// readdressClient checks for a quorum first. A peer that has just lost its address still counts as ready, and its API
// requests would hang.
func (p *Peer) readdressClient() (dynamic.Interface, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if !p.readiness.Ready() || p.node.ReadIndex(ctx) != nil {
		return nil, errors.New("this peer does not serve the Kubernetes API yet")
	}
	return dynamic.NewForConfig(p.api.Server().LoopbackConfig())
}

// readdressWarnings reports an address change that this peer cannot apply.
func (p *Peer) readdressWarnings() []health.Warning {
	if p.addresses == nil || p.addresses.Problem() == "" {
		return nil
	}
	return []health.Warning{health.Newf(health.ReaddressFailing, p.id.Name, "peer %s cannot complete the address change: %s", p.id.Name, p.addresses.Problem())}
}

// sharedAddressWarnings returns the warnings that each peer finds for itself, and that the others therefore do not fetch.
func (p *Peer) sharedAddressWarnings() []health.Warning {
	if p.addresses == nil {
		return nil
	}
	return p.addresses.Warnings()
}
