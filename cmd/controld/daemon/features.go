package daemon

import (
	"path/filepath"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/feeds"
	"github.com/tripod-cluster/tripod/controlplane/heartbeats"
	"github.com/tripod-cluster/tripod/controlplane/noderole"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/controlplane/splitbrain"
	applicationspeer "github.com/tripod-cluster/tripod/features/applications/peer"
	auditpeer "github.com/tripod-cluster/tripod/features/audit/peer"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/backup/peer/coordinator"
	"github.com/tripod-cluster/tripod/features/backup/peer/restore"
	cephpeer "github.com/tripod-cluster/tripod/features/ceph/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/diagnosis"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/export"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/nodewarnings"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/remote"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/status"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/why"
	diskspeer "github.com/tripod-cluster/tripod/features/disks/peer"
	loginpeer "github.com/tripod-cluster/tripod/features/login/peer"
	"github.com/tripod-cluster/tripod/features/networks/addresspool"
	notifypeer "github.com/tripod-cluster/tripod/features/notify/peer"
	"github.com/tripod-cluster/tripod/features/power/peer/autoscaler"
	"github.com/tripod-cluster/tripod/features/power/peer/nodepower"
	readdresspeer "github.com/tripod-cluster/tripod/features/readdress/peer"
	replacementpeer "github.com/tripod-cluster/tripod/features/replacement/peer"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
	"github.com/tripod-cluster/tripod/features/restore/podholds"
	"github.com/tripod-cluster/tripod/features/security/peer/adminaccess"
	"github.com/tripod-cluster/tripod/features/security/peer/cis"
	"github.com/tripod-cluster/tripod/features/security/peer/revocation"
	"github.com/tripod-cluster/tripod/features/siteconfig/peer/sitesections"
	sitednspeer "github.com/tripod-cluster/tripod/features/sitedns/peer"
	supplypeer "github.com/tripod-cluster/tripod/features/supply/peer"
	timesyncpeer "github.com/tripod-cluster/tripod/features/timesync/peer"
	upgradepeer "github.com/tripod-cluster/tripod/features/upgrade/peer"
	usagepeer "github.com/tripod-cluster/tripod/features/usage/peer"
	whatifpeer "github.com/tripod-cluster/tripod/features/whatif/peer"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// createFeatures creates the components in dependency order, and lists everything that controld runs, serves and warns
// about. The store must be open. It starts nothing.
func (p *Peer) createFeatures(o startup) (_ feature.List, err error) {
	local := p.local
	// These functions break the dependency cycles. Nothing calls them before the peer runs.
	all := func() feature.List { return p.features }
	simulate := func() (*simulation.Simulation, error) { return p.leader.Simulate() }

	if p.snapshots, err = newSnapshots(local, o.metrics); err != nil {
		return nil, err
	}
	p.certs = p.newCerts()
	ledger := p.newLedger()
	p.seenCertificates = revocation.NewObserver()
	p.encryption = newEncryption(local, p.certs, p.space.Quota)
	p.heartbeats = heartbeats.NewRecorder()
	secrets := &secretstore.Store{Records: local.Records, Keyring: p.encryption.Keyring, Active: local.Security}
	applications := &applicationspeer.Manager{Peer: local, Secrets: secrets, Server: p.api}
	storage := cephpeer.New(local, secrets)
	usageSource := usagepeer.New(local)
	hostPower := nodepower.New(local, storage)
	sitePower := p.newPoweroff(hostPower, o.RuntimeDir)
	fencer := newFencing(local, hostPower, sitePower)
	predictor := whatifpeer.New(local, simulate, fencer, storage)
	supply, timeService := supplypeer.Open(local), timesyncpeer.Service{Peer: local}
	upgrades := upgradepeer.New(local, upgradepeer.Dependencies{Supply: supply, Time: timeService, Snapshots: p.snapshots, Predictor: predictor, Ceph: storage})
	supply.Consumers = supplyConsumers(upgrades, applications)
	p.version = p.newMinorUpgrade(o.Options, applications, upgrades)
	upgrades.Upgrades.Removals, upgrades.Upgrades.CheckSpace = p.version, p.space.Memory.CheckSpace
	storage.Changes.UpgradePlan = upgrades.Upgrades.PlanVersion
	p.tokens = newTokenIssuer(local, p.api, secrets, supply)
	p.leader = p.newLeader(o, hostPower, sitePower, predictor, fencer, storage)
	usageSource.LeaderCaches, usageSource.CephSpace, storage.TimeLeft = p.leader.Caches, storage.Space, usageSource.CephTimeLeft
	p.status = status.New(local, all, p.leader.Status)
	p.security.Connect(hardeningDependencies(local, o.Options, p.certs, applications))
	upgrades.Upgrades.ApplySecurityDefaults = p.security.FinishUpgrade
	backups := access.New(local)
	backups.Ceph = storage
	restores := restore.New(local, backups)
	p.leader.VolumeRestorer, p.leader.Ceph = restores, storage.Provisioner
	holds := coordinator.NewHolds(local)
	p.leader.KeptForBackup = holds.Keeps
	p.leader.Ledger = ledger
	membership := newMembership(local, p.certs, secrets, supply, p.space.Memory, p.siteRecord)
	replacements := &replacementpeer.Manager{Peer: local, Ceph: storage, Backups: backups, Restores: restores, Ledger: ledger, RemovePeer: membership.Remove}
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
		supply.Feature(), // Its node settings depend on those of p.certs.
		upgrades.Feature(),
		backups.Feature(),
		coordinator.Feature(coordinator.Site{Peer: local, Supply: supply.Supply, Origin: p.snapshots.Origin, ConfigPath: o.ConfigPath, Holds: holds}, backups),
		restores.Feature(),
		storage.Feature(),
		diskspeer.Feature(local, storage.Provisioner),
		usageSource.Feature(),
		nodewarnings.Feature(p.api.CachedNodes, usageSource),
		p.version.Feature(),
		timeService.Feature(), // Its node settings depend on those of p.certs.
		p.status.Feature(),
		configFeature(local, o.Options),
		p.settingsFeature(o.Options, secrets),
		p.nodeSettingsFeature(local),
		p.addresses.Feature(local, o.nextStart, p.answersAt, storage.CheckAddressChange),
		readdresspeer.ListenersFeature(local, o.configured, o.usingFallback),
		sitePower.Feature(),
		hostPower.Feature(p.api),
		autoscaler.Feature(p.api),
		p.leader.Feature(local),
		p.vip.Feature(local),
		membership.Feature(p.tokens),
		replacements.Feature(),
		splitbrain.Feature(local),
		addresspool.Feature(p.api),
		sitednspeer.Feature(local),
		sitesections.Feature(local, p.certs.Rotator.Document, peer.NewAdmin(filepath.Join(o.RuntimeDir, filepath.Base(peer.AdminSocket)))),
		restorepeer.Feature(p.api.Client),
		podholds.Feature(local.API, local.Log),
		adminaccess.Feature(local, ledger),
		revocation.Service{Peer: local, Ledger: ledger, Observer: p.seenCertificates, IgnoresRevocations: upgrades.Upgrades.NodeIgnoresRevocations}.Feature(),
		loginpeer.Feature(local, ledger, p.recordAuditEvent),
		auditpeer.Feature(local),
		notifypeer.Feature(local, p.status.Check),
		p.heartbeats.Feature(),
		feeds.Nodes(local, all),
		feeds.Policies(local),
		p.timeline.Feature(upgrades.Upgrades),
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
