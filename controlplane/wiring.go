package controlplane

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controlplane/internal/apps"
	"github.com/tripod-cluster/tripod/controlplane/internal/artifacts"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/problems"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/reachability"
	"github.com/tripod-cluster/tripod/controlplane/internal/leader"
	"github.com/tripod-cluster/tripod/controlplane/internal/localapi"
	"github.com/tripod-cluster/tripod/controlplane/internal/membership"
	"github.com/tripod-cluster/tripod/controlplane/internal/networks"
	"github.com/tripod-cluster/tripod/controlplane/internal/noderole"
	"github.com/tripod-cluster/tripod/controlplane/internal/readiness"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/certs"
	"github.com/tripod-cluster/tripod/controlplane/internal/snapshots"
	"github.com/tripod-cluster/tripod/internal/operation"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/whatif"
	"github.com/tripod-cluster/tripod/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/scheduling/profile"
)

// createComponents creates the peer's components in dependency order. The store must be open. It starts nothing.
func (p *Peer) createComponents(profiles *profile.Config, reg prometheus.Registerer, termMetrics *leader.Metrics) (err error) {
	kv := records.Store{Local: p.store, Proposer: p.writes}
	keyring := p.newKeyring()
	secrets := p.newSecretStore(keyring)
	peerClient := p.hostClient().Peers

	p.readiness = readiness.NewTracker(p.node, p.storeSync, p.cfg.PeerPort, p.log)
	p.api = &localapi.Handle{Waiting: p.readiness.Waiting}
	p.snapshots, err = snapshots.New(snapshots.Config{Raft: p.node, Sync: p.storeSync, Version: p.version}, backup.Config{
		Dir: p.cfg.SnapshotDirectory, Interval: time.Duration(p.cfg.SnapshotInterval), Keep: p.cfg.SnapshotKeep,
		Store: p.store, Peer: p.id.ID, Destinations: p.cfg.SnapshotDestinations(), Log: p.log, Registerer: reg,
		Verify: func(ctx context.Context, path string) (backup.Report, error) {
			return VerifySnapshot(ctx, p.cfg, path, false, nil)
		},
	})
	if err != nil {
		return err
	}
	p.apps = &apps.Manager{Dir: p.cfg.ApplicationsDir(), PeerID: p.id.ID, MemberNames: p.memberNames, Records: kv, Secrets: secrets, API: p.api, Log: p.log}
	p.artifacts = artifacts.Open(artifacts.Config{
		Security: p.security.Active,
		Dir:      filepath.Join(p.cfg.StateDir, "supply"), Limit: p.cfg.SupplyLimit.Bytes(), Keep: time.Duration(p.cfg.SupplyKeep),
		Identity: p.id, APIPort: p.cfg.APIPort, PKI: p.pkiDir(), Raft: p.node, Records: kv, API: p.api, Readiness: p.readiness,
		PeerClient: peerClient, Snapshot: p.snapshotForUpgrade, Applications: p.apps.Status, ApplicationRecords: p.apps.List, Log: p.log,
	})
	reg.MustRegister(p.artifacts.Metrics()...)
	p.whatif = whatif.NewService(p.loadWhatifCluster)
	p.artifacts.Upgrades.Drains = p.whatif
	p.fencing = p.newFencingManager(kv)
	p.artifacts.Upgrades.Fencing = p.fencing
	p.artifacts.Upgrades.Operations = p.operations
	reg.MustRegister(p.fencing.Metrics(), p.powerMetrics(), p.space.Metrics())
	p.certs = certs.NewManager(certs.Config{
		Host: p.hostCerts(), Raft: p.node, Store: p.store, Proposer: p.writes, Sync: p.storeSync, API: p.api,
		Ready: p.readiness.Ready, MemberNames: p.memberNames, EncryptionConfig: p.cfg.EncryptionConfig, Operations: p.operations,
	})
	p.api.SecretEncryption = p.newEncryptionManager(keyring)
	p.dualStack = &networks.Manager{
		Identity: p.id, StateDir: p.cfg.StateDir, Raft: p.node, ReadIndex: p.writes.ReadIndex, Rotator: p.certs.Rotator,
		Client: p.api.Client, NodeCertificates: p.certs.NodeCertificates, Operations: p.operations, Log: p.log,
	}
	p.membership = &membership.Manager{
		Identity: p.id, PKI: p.pkiDir(), Raft: p.node, Sync: p.storeSync, Secrets: secrets,
		Document: p.certs.Rotator.Document, CheckRemoval: p.artifacts.Supply.CheckPeerRemoval, Log: p.log,
		StepDownTarget: func(ctx context.Context) (raftfsm.PeerID, error) {
			return readiness.StepDownTarget(ctx, peerClient, p.node.Status(ctx))
		},
	}
	p.leader = &leader.Runner{
		Config: p.cfg, Identity: p.id, Profiles: profiles, PKI: p.pkiDir(), Raft: p.node, API: p.api, Metrics: termMetrics,
		CAChanged: p.certs.CAChanged, CheckLeader: p.readiness.CheckLeader, Power: p.powerConfig, Autoscaler: p.autoscalerConfig, Paused: p.poweroff.Paused, Fatal: p.fatal, Log: p.log,
		MayChangeDefaultPool: p.majorityAcceptsPool,
		NewTasks:             func() []*leader.Task { return p.leaderTasks(peerClient) },
	}
	p.problems = &problems.Reporter{Identity: p.id, Raft: p.node, PeerClient: peerClient, LeaderTasks: p.leader.Status, Nodes: reachability.NewMonitor(p.api.CachedNodes)}
	p.connectHeartbeats(peerClient)
	p.connectHealth(reg)
	return nil
}

// leaderTasks creates the tasks that the leader runs beside the controllers and the scheduler. Their names appear in
// `controld status`.
func (p *Peer) leaderTasks(peerClient *http.Client) []*leader.Task {
	return append([]*leader.Task{
		leader.NewTask("fencing", p.fencing.Lead),
		leader.NewTask("store-space", leader.ReadyAtOnce(p.space.Lead)),
		leader.NewTask("retired-authorities", p.certs.PruneRetiredCAs),
		leader.NewTask("node-roles", leader.ReadyAtOnce(noderole.Labeler{Members: p.node.Members, API: p.api, PKI: p.pkiDir(), Log: p.log}.Run)),
		leader.NewTask("applications", p.apps.Apply),
		leader.NewTask("supply", leader.ReadyAtOnce(p.artifacts.Supply.Collect)),
		leader.NewTask("upgrade", leader.ReadyAtOnce(p.operations.UnlessSuspended(operation.Upgrade, p.artifacts.Upgrades.Lead))),
		p.readdressTask(),
		leader.NewTask("power-on", leader.ReadyAtOnce(p.poweroff.Lead)),
		leader.NewTask("startup-handover", leader.ReadyAtOnce(p.startupHandover(peerClient).Run)),
	}, p.vip.LeaderTasks(p.node, p.api, peerClient)...)
}

func (p *Peer) startupHandover(peerClient *http.Client) readiness.Handover {
	return readiness.Handover{
		HasBeenReady: p.api.HasBeenReady, Transfer: p.node.TransferLeadership, Log: p.log,
		Successors: func(ctx context.Context) []raftfsm.Member {
			return readiness.Successors(ctx, peerClient, p.node.ID(), p.node.Status(ctx).Peers)
		},
	}
}

func (p *Peer) pkiDir() pki.Dir { return pki.Dir(filepath.Join(p.cfg.StateDir, "pki")) }

func (p *Peer) hostCerts() certs.Host { return certs.Host{PKI: p.pkiDir(), Identity: p.id, Log: p.log} }

func (p *Peer) tokenIssuer() *membership.TokenIssuer {
	return &membership.TokenIssuer{
		Identity: p.id, APIPort: p.cfg.APIPort, PKI: p.pkiDir(), API: p.api, Secrets: p.membership.Secrets,
		Records: records.Store{Local: p.store, Proposer: p.writes}, Catalog: p.artifacts.Supply.Catalog,
	}
}

// memberNames returns the names of the cluster's peers by ID.
func (p *Peer) memberNames() map[string]string {
	names := map[string]string{}
	for _, m := range p.node.Members() {
		names[m.ID.String()] = m.Name
	}
	return names
}

// snapshotForUpgrade takes a snapshot and returns its path and host, for display.
func (p *Peer) snapshotForUpgrade() (string, error) {
	f, err := p.snapshots.SaveCurrent(context.Background())
	if err != nil {
		return "", err
	}
	return filepath.Join(p.cfg.SnapshotDirectory, f.Name) + " on " + p.id.Name, nil
}
