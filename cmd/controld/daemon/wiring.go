package daemon

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/component-base/metrics/legacyregistry"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/heartbeats"
	"github.com/tripod-cluster/tripod/controlplane/leader"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/controlplane/storespace"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	applicationspeer "github.com/tripod-cluster/tripod/features/applications/peer"
	"github.com/tripod-cluster/tripod/features/backup/peer/snapshots"
	"github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/reachability"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	fencingpeer "github.com/tripod-cluster/tripod/features/fencing/peer"
	membershippeer "github.com/tripod-cluster/tripod/features/membership/peer"
	networkspeer "github.com/tripod-cluster/tripod/features/networks/peer"
	"github.com/tripod-cluster/tripod/features/power"
	powercontrollers "github.com/tripod-cluster/tripod/features/power/controllers"
	"github.com/tripod-cluster/tripod/features/power/peer/autoscaler"
	"github.com/tripod-cluster/tripod/features/power/peer/nodepower"
	"github.com/tripod-cluster/tripod/features/power/peer/poweroff"
	"github.com/tripod-cluster/tripod/features/power/sitepower"
	"github.com/tripod-cluster/tripod/features/security/peer/certs"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/features/security/peer/hardening"
	"github.com/tripod-cluster/tripod/features/security/peer/snapshotkeys"
	"github.com/tripod-cluster/tripod/features/supply"
	supplypeer "github.com/tripod-cluster/tripod/features/supply/peer"
	"github.com/tripod-cluster/tripod/features/upgrade/minorupgrade"
	upgradepeer "github.com/tripod-cluster/tripod/features/upgrade/peer"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
	whatifpeer "github.com/tripod-cluster/tripod/features/whatif/peer"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func newSnapshots(p *feature.Peer, reg prometheus.Registerer) (*snapshots.Manager, error) {
	return snapshots.New(p, snapshot.Config{
		Dir: p.Config.SnapshotDirectory, StateDir: p.Config.StateDir, Store: p.Store, Peer: p.Identity.ID, Log: p.Log, Registerer: reg,
		UrgentPrefixes: []string{supply.RevokedKeysPrefix, credentials.RevocationsPrefix},
		Verify: func(ctx context.Context, path string, o etcddb.Options) (snapshot.Report, error) {
			return snapshotkeys.Verify(ctx, p.Config, path, o, nil)
		},
	})
}

func (p *Peer) hostCerts() certs.Host {
	return certs.Host{PKI: p.local.PKI, Identity: p.local.Identity, Log: p.local.Log}
}

func (p *Peer) newCerts() *certs.Manager {
	return certs.NewManager(certs.Config{
		Host: p.hostCerts(), Raft: p.local.Raft, Store: p.local.Store, Proposer: p.local.Records.Proposer, Sync: p.local.Sync, API: p.api,
		Ready: p.local.Readiness.Ready, MemberNames: p.local.MemberNames, EncryptionConfig: p.local.Config.EncryptionConfig, Operations: p.local.Operations,
	})
}

func newEncryption(p *feature.Peer, cas *certs.Manager, quota int64) *encryption.Manager {
	keyring := &encryption.Keyring{Store: p.Store, Proposer: p.Records.Proposer, PKI: p.PKI, Required: func() bool { return p.Security().Hardened() }}
	return &encryption.Manager{Keyring: keyring, ChangeDocument: cas.Rotator.Change, Leading: p.Raft.IsLeader, Operations: p.Operations, OperatorConfig: p.Config.EncryptionConfig, Quota: quota, Log: p.Log}
}

func hardeningDependencies(p *feature.Peer, o Options, cas *certs.Manager, applications *applicationspeer.Manager) hardening.Dependencies {
	return hardening.Dependencies{
		Version: p.Version, Records: p.Records, Raft: p.Raft,
		Ready: p.Readiness.Ready, Kube: p.API.CachedNodesAndPods, Operations: p.Operations,
		AdmissionConfig: p.Config.AdmissionConfig, PodSecurityDisabled: slices.Contains(p.Config.DisableAdmissionPlugins, podsecurity.Plugin),
		CheckNextStart: func() error { return o.checkNextStart(p) },
		PrepareAPI:     p.API.PrepareHardening, HasRecoveryKey: cas.HasRecoveryKey,
		ApplicationObjects: applications.Objects, APIMetrics: legacyregistry.DefaultGatherer,
	}
}

func (p *Peer) newMinorUpgrade(o Options, applications *applicationspeer.Manager, upgrades *upgradepeer.Server) *minorupgrade.Manager {
	local := p.local
	return minorupgrade.New(minorupgrade.Config{
		Identity: local.Identity, Settings: local.Config, Records: local.Records, Raft: local.Raft, Operations: local.Operations, Log: local.Log,
		Ready: local.Readiness.Ready, Client: local.API.Client, Applications: applications.List, Support: apiserver.Support,
		Decrypter: func(ctx context.Context) minorupgrade.DecryptFunc {
			return snapshotkeys.Decrypter(ctx, local.Config, nil, nil)
		},
		UpgradePlan: upgrades.Upgrades.PlanVersion, DrainWrites: p.security.DrainWrites,
		CheckNextStart: func() error { return o.checkNextStart(local) },
		Snapshot: func(ctx context.Context) (string, error) {
			file, err := p.snapshots.SaveCurrent(ctx)
			return filepath.Join(local.Config.SnapshotDirectory, file.Name), err
		},
	})
}

func newNetworks(p *feature.Peer, cas *certs.Manager) *networkspeer.Manager {
	return &networkspeer.Manager{
		Identity: p.Identity, StateDir: p.Config.StateDir, Raft: p.Raft, ReadIndex: p.Records.ReadIndex, Rotator: cas.Rotator,
		Client: p.API.Client, NodeCertificates: cas.NodeCertificates, Operations: p.Operations, Log: p.Log,
	}
}

func supplyConsumers(upgrades *upgradepeer.Server, applications *applicationspeer.Manager) supplypeer.Consumers {
	return supplypeer.Consumers{
		AddApplicationNeeds: applications.AddNeeds, AddUpgradeNeeds: upgrades.Upgrades.Needs,
		InstalledVersion: upgrades.InstalledVersion, SetupScript: upkeep.SetupScript, VersionNotes: upgrades.VersionNotes,
		Warnings: func(ctx context.Context, peers []peer.PeerStatus) []health.Warning {
			return append(upgrades.Warnings(), applications.Warnings(ctx, peers)...)
		},
	}
}

func newMembership(
	p *feature.Peer, cas *certs.Manager, secrets *secretstore.Store, server *supplypeer.Server, memory *storespace.MemoryMonitor,
	site func() (*siteconfig.Record, error),
) *membershippeer.Manager {
	return &membershippeer.Manager{
		Identity: p.Identity, PKI: p.PKI, Raft: p.Raft, Sync: p.Sync, Secrets: secrets, SiteSettings: site,
		Document: cas.Rotator.Document, CheckRemoval: server.Supply.CheckPeerRemoval, RequiredMemory: memory.RequiredMemory, Log: p.Log,
		StepDownTarget: func(ctx context.Context) (raftfsm.PeerID, error) {
			return readiness.StepDownTarget(ctx, p.Hosts.Peers, p.Raft.Status(ctx))
		},
	}
}

func newTokenIssuer(p *feature.Peer, api *localapi.Handle, secrets *secretstore.Store, server *supplypeer.Server) *membershippeer.TokenIssuer {
	return &membershippeer.TokenIssuer{
		Identity: p.Identity, APIPort: p.Config.APIPort, PKI: p.PKI, API: api, Secrets: secrets,
		Records: p.Records, Catalog: server.Supply.Catalog,
	}
}

func (p *Peer) newPoweroff(hostPower *nodepower.Manager, runtimeDir string) *poweroff.Manager {
	return poweroff.New(poweroff.Config{
		StateDir: p.local.Config.StateDir, RuntimeDir: runtimeDir, PKI: p.local.PKI, Boot: sitepower.CurrentBoot(), Drill: p.local.Identity.Alone,
		Records: p.local.Records, ClusterID: p.local.Raft.ClusterID, Voters: nodepower.Membership{Raft: p.local.Raft}.Voters,
		ListHosts: p.local.ListHosts, Target: p.local.Hosts.Target, Power: hostPower.Hosts,
		NodeGracePeriod: time.Duration(p.local.Config.NodeMonitorGracePeriod), Log: p.local.Log,
		Pods: func() ([]*podtable.Row, error) {
			_, _, pods, err := p.api.CachedNodesAndPods()
			return pods, err
		},
		Snapshot: func(ctx context.Context) error {
			_, err := p.snapshots.Save(ctx, true)
			return err
		},
		Operations: p.local.Operations,
		Record:     func(message string) { p.timeline.Recorder.Record(timeline.KindPower, "site", message) },
	})
}

func newFencing(p *feature.Peer, hostPower *nodepower.Manager, sitePower *poweroff.Manager) *fencingpeer.Manager {
	return fencingpeer.New(fencingpeer.Config{
		Records: p.Records, ClusterID: p.Raft.ClusterID, AskWitness: fencingpeer.WitnessClient{Target: p.Hosts.Target}.Ask, Log: p.Log,
		Paused: sitePower.Paused,
		PeerMatcher: func() func(*corev1.Node) bool {
			peers := nodepower.Membership{Raft: p.Raft}.Peers()
			return func(node *corev1.Node) bool { return power.IsPeer(node, peers) }
		},
		ConfirmOff: func(ctx context.Context, node string) (bool, error) {
			off, err := hostPower.ConfirmOff(ctx, node)
			if errors.Is(err, power.ErrNoBMC) {
				return false, nil
			}
			return off, err
		},
		Operations: p.Operations,
	})
}

func (p *Peer) newLeader(o startup, hostPower *nodepower.Manager, sitePower *poweroff.Manager, predictor *whatifpeer.Predictor, fencer *fencingpeer.Manager, storage power.Ceph) *leader.Runner {
	members := nodepower.Membership{Raft: p.local.Raft}
	collector := heartbeats.NewCollector(p.local, p.heartbeats)
	return &leader.Runner{
		Config: p.local.Config, Identity: p.local.Identity, Profiles: o.profiles, PKI: p.local.PKI, Raft: p.local.Raft, Version: p.local.Version, API: p.api, Metrics: o.termMetrics,
		CAChanged: p.certs.CAChanged, CheckLeader: p.local.Readiness.CheckLeader, Paused: sitePower.Paused, Fatal: p.fatal, Log: p.local.Log,
		NodeLiveness: &controllers.NodeLiveness{LastHeartbeat: collector.LastHeartbeat, Refresh: collector.Refresh, MayBeRunning: reachability.MayBeRunning},
		FeatureControllers: func() ([]controllers.FeatureController, error) {
			scaling, err := autoscaler.Config(p.local, predictor, fencer)
			if err != nil {
				return nil, err
			}
			return powercontrollers.List(powercontrollers.Config{
				ClusterID: p.local.Raft.ClusterID(), NodeTarget: p.local.NodeTarget, Peers: members.Peers, Voters: members.Voters,
				LockPeer: hostPower.LockPeer, Ceph: storage, Autoscaler: scaling,
			}), nil
		},
		NewTasks: func() []*leader.Task { return leader.NewTasks(p.features) },
	}
}
