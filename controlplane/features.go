package controlplane

import (
	"context"

	"github.com/tripod-cluster/tripod/controlplane/internal/addresspool"
	"github.com/tripod-cluster/tripod/controlplane/internal/apps"
	"github.com/tripod-cluster/tripod/controlplane/internal/artifacts"
	"github.com/tripod-cluster/tripod/controlplane/internal/ceph"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/diagnosis"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/export"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/remote"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/status"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/why"
	"github.com/tripod-cluster/tripod/controlplane/internal/feature"
	"github.com/tripod-cluster/tripod/controlplane/internal/feeds"
	"github.com/tripod-cluster/tripod/controlplane/internal/heartbeats"
	"github.com/tripod-cluster/tripod/controlplane/internal/namespacerestore"
	"github.com/tripod-cluster/tripod/controlplane/internal/noderole"
	"github.com/tripod-cluster/tripod/controlplane/internal/power/autoscaler"
	"github.com/tripod-cluster/tripod/controlplane/internal/power/nodepower"
	"github.com/tripod-cluster/tripod/controlplane/internal/readdress"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/adminaccess"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/cis"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/secretstore"
	"github.com/tripod-cluster/tripod/controlplane/internal/sitebackup/access"
	"github.com/tripod-cluster/tripod/controlplane/internal/sitebackup/coordinator"
	"github.com/tripod-cluster/tripod/controlplane/internal/sitebackup/restore"
	"github.com/tripod-cluster/tripod/controlplane/internal/sitedns"
	"github.com/tripod-cluster/tripod/controlplane/internal/splitbrain"
	"github.com/tripod-cluster/tripod/controlplane/internal/whatif"
	"github.com/tripod-cluster/tripod/internal/operation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/whatif/simulation"
)

// createFeatures creates the components in dependency order, and lists everything that controld runs, serves and warns
// about. The store must be open. It starts nothing.
func (p *Peer) createFeatures(o startup) (_ feature.List, err error) {
	local := p.local
	// These functions break the dependency cycles. Nothing calls them before the peer runs.
	var supply *artifacts.Server
	all := func() feature.List { return p.features }
	simulate := func() (*simulation.Simulation, error) { return p.leader.Simulate() }
	outdatedHosts := func(ctx context.Context, kind operation.Kind) ([]string, records.Version, error) {
		return supply.Upgrades.OutdatedHosts(ctx, kind, local.Version)
	}

	if p.snapshots, err = newSnapshots(local, o.metrics); err != nil {
		return nil, err
	}
	p.certs = p.newCerts()
	p.encryption = newEncryption(local, p.certs, p.space.Quota)
	p.heartbeats = heartbeats.NewRecorder()
	secrets := &secretstore.Store{Records: local.Records, Keyring: p.encryption.Keyring, Active: local.Security}
	applications := &apps.Manager{Peer: local, Secrets: secrets, Server: p.api}
	storage := ceph.New(local, secrets)
	storage.OutdatedHosts = outdatedHosts
	hostPower := nodepower.New(local, storage)
	sitePower := p.newPoweroff(hostPower, o.RuntimeDir)
	fencer := newFencing(local, hostPower, sitePower, outdatedHosts)
	predictor := whatif.New(local, simulate, fencer, storage)
	supply = artifacts.Open(local, applications, artifacts.UpgradeDependencies{Snapshots: p.snapshots, Predictor: predictor, Fencing: fencer, Ceph: storage})
	p.version = p.newMinorUpgrade(o.Options, applications, supply)
	supply.Upgrades.Removals, supply.Upgrades.CheckSpace = p.version, p.space.Memory.CheckSpace
	p.tokens = newTokenIssuer(local, p.api, secrets, supply)
	p.leader = p.newLeader(o, hostPower, sitePower, predictor, fencer, storage)
	p.status = status.New(local, all, p.leader.Status)
	p.security.Connect(hardeningDependencies(local, o.Options, p.certs, outdatedHosts))
	backups := access.New(local)
	backups.Ceph = storage
	restores := restore.New(local, backups)
	p.leader.VolumeRestorer, p.leader.Ceph = restores, storage.Provisioner
	holds := coordinator.NewHolds(local)
	p.leader.KeptForBackup = holds.Keeps
	explainer := why.Explainer{Peer: local, Workload: p.leader.Explain, Power: hostPower, Fencing: fencer}
	reporter := export.Reporter{Peer: local, Status: p.status.Status, History: p.timeline.History}

	// `controld status` shows the leader's tasks in this order.
	return feature.List{
		fencer.Feature(p.leader.ControllerConfig),
		p.space.Feature(),
		p.security.Feature(),
		p.certs.Feature(),
		p.encryption.Feature(p.api),
		newNetworks(local, p.certs).Feature(o.nextStart),
		feature.Of(feature.Task{Name: "operation locks", Run: local.Operations.Run}),
		feature.Of(feature.Task{Name: "watchdog", Run: p.runWatchdog}),
		p.snapshots.Feature(),
		noderole.Labeler{Members: local.Raft.Members, API: p.api, PKI: local.PKI, Log: local.Log}.Feature(),
		applications.Feature(),
		supply.SupplyFeature(), // Its node settings depend on those of p.certs.
		supply.UpgradeFeature(),
		backups.Feature(),
		coordinator.Feature(coordinator.Site{Peer: local, Supply: supply.Supply, Origin: p.snapshots.Origin, ConfigPath: o.ConfigPath, Holds: holds}, backups),
		restores.Feature(),
		storage.Feature(),
		p.version.Feature(),
		supply.TimeSyncFeature(),
		p.status.Feature(),
		configFeature(local, o.Options),
		p.addresses.Feature(local, o.nextStart, p.answersAt, storage.CheckAddressChange),
		readdress.ListenersFeature(local, o.configured, o.usingFallback),
		sitePower.Feature(),
		hostPower.Feature(p.api),
		autoscaler.Feature(p.api),
		p.leader.Feature(local),
		p.vip.Feature(local),
		newMembership(local, p.certs, secrets, supply).Feature(p.tokens),
		splitbrain.Feature(local),
		addresspool.Feature(p.api),
		sitedns.Feature(local),
		namespacerestore.Feature(p.api.Client),
		adminaccess.Feature(local),
		p.heartbeats.Feature(),
		feeds.Nodes(local, all),
		feeds.Policies(local),
		p.timeline.Feature(supply.Upgrades),
		explainer.Feature(),
		predictor.Feature(),
		reporter.Feature(),
		remote.Server{
			Client: p.api.Client, Status: p.status.Status, Why: explainer.Explain,
			Whatif: predictor.Report, Warnings: predictor.Warnings, Report: reporter.Page, Redactor: reporter.NewRedactor,
		}.Feature(),
		diagnosis.Doctor{Peer: local, Status: p.status.Status, Catalog: supply.Supply.Catalog}.Feature(),
		cis.Service{Peer: local, LeaderTasks: p.leader.Status, ControllerConfig: p.leader.ControllerConfig}.Feature(),
	}, nil
}
