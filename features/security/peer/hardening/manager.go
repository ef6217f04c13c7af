package hardening

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const (
	// storeTimeout limits an operation that needs a quorum.
	storeTimeout = 20 * time.Second
	// retryInterval separates the attempts of an unfinished operation.
	retryInterval = 500 * time.Millisecond
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	Members() []raftfsm.Member
	Status(ctx context.Context) raftfsm.Status
}

// Dependencies are the parts of a peer that a Manager uses.
type Dependencies struct {
	Version string // of this program
	Records records.Store
	Raft    Raft
	// Ready reports whether this peer serves the Kubernetes API.
	Ready func() bool
	// Kube returns an API client, and all nodes and pods from the informer caches.
	Kube       func() (kubernetes.Interface, []*corev1.Node, []*podtable.Row, error)
	Operations *operations.Registry
	// CheckNextStart returns an error if this peer would not start again.
	CheckNextStart func() error
	// PrepareAPI is apiserver.Server.PrepareHardening.
	PrepareAPI func(ctx context.Context, dryRun bool) error
	// HasRecoveryKey reports whether a recovery key can decrypt the cluster's sealed document.
	HasRecoveryKey func() bool
	// AdmissionConfig and PodSecurityDisabled come from the settings that this peer runs with.
	AdmissionConfig     string
	PodSecurityDisabled bool
	// ApplicationObjects returns the objects in the manifests of all applications.
	ApplicationObjects func(context.Context) ([]*unstructured.Unstructured, error)
	// APIMetrics has the metrics of this peer's API server.
	APIMetrics prometheus.Gatherer
}

// Manager holds the security settings of this peer. It is safe for concurrent use after Connect.
type Manager struct {
	stateDir string
	identity peer.Identity
	log      *slog.Logger
	deps     Dependencies

	active  atomic.Pointer[security.Settings]
	settled atomic.Bool // active is final
	writes  writeDrain
	// enforcing serializes the calls of enforceBaseline.
	enforcing sync.Mutex
}

// Open loads this peer's copy of the settings.
func Open(stateDir string, id peer.Identity, log *slog.Logger) (*Manager, error) {
	m := &Manager{stateDir: stateDir, identity: id, log: log, writes: writeDrain{vip: net.ParseIP(id.Cluster.VIP)}}
	s, err := security.Load(stateDir)
	if err != nil {
		if m.createsCluster() {
			return nil, fmt.Errorf("%w: run `controld reset`, then `controld init` again", err)
		}
		log.Warn("the local copy of the security settings is unusable; it will be restored from the store", "error", err)
	}
	m.active.Store(&s)
	return m, nil
}

// Connect must be called once, before any method other than Active and AppliedByAllPeers.
func (m *Manager) Connect(d Dependencies) { m.deps = d }

func (m *Manager) createsCluster() bool {
	return m.identity.First && m.identity.Phase == peer.PhaseInit
}

// Active returns the settings that this process runs with. They are final before the API server is created.
func (m *Manager) Active() security.Settings { return *m.active.Load() }

// Settle makes the cluster's settings the active ones. On the first peer of a new cluster, it creates the record from
// the local copy. The store must have caught up.
func (m *Manager) Settle(ctx context.Context) error {
	for {
		s, version, err := m.stored()
		if err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, storeTimeout)
		if version.Revision == 0 && m.createsCluster() && m.Active().Hardened() {
			err = m.deps.Records.Write(attempt, map[string]any{security.Key: security.NewRecord(m.Active()), podsecurity.BaselineKey: baselineRecord}, version)
		} else if err = m.forgetOutdatedBaseline(attempt); err == nil {
			cancel()
			m.adopt(s)
			return nil
		}
		cancel()
		if err != nil {
			m.log.Warn("cannot store the security settings; retrying", "error", err)
			if !delay.Sleep(ctx, retryInterval) {
				return ctx.Err()
			}
		}
	}
}

func (m *Manager) adopt(s security.Settings) {
	if m.Active().Hardened() && !s.Hardened() {
		m.log.Warn("the store was restored from a snapshot of a cluster that was not hardened; the leader hardens it again")
	}
	if err := security.Sync(m.stateDir, s); err != nil {
		m.log.Warn("cannot save the local copy of the security settings", "error", err)
	}
	m.active.Store(&s)
	m.settled.Store(true)
}

// stored returns the cluster's settings from the local replica of the store.
func (m *Manager) stored() (security.Settings, records.Version, error) {
	var raw json.RawMessage
	version, err := m.deps.Records.Get(security.Key, &raw)
	if err != nil || version.Revision == 0 {
		return security.Settings{}, version, err
	}
	record, err := security.Decode(raw)
	if err != nil {
		return security.Settings{}, version, fmt.Errorf("read %s in the store: %w", security.Key, err)
	}
	return record.Settings, version, nil
}

// catchUp makes the following reads of the store linearizable.
func (m *Manager) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := m.deps.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the security settings: %w: see `controld status`", err)
	}
	return nil
}

// Feature rolls out changes of the security settings. Connect must have been called.
func (m *Manager) Feature() feature.Feature {
	migration := feature.ReadyAtOnce("security defaults", m.migrate)
	migration.Unused = m.isMigrated
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "security settings", Run: m.Run}, {Name: "stale tokens", Run: m.watchStaleTokens, Scope: feature.NotInDrill}},
		LeaderTasks:  []feature.LeaderTask{migration},
		Routes:       m.Routes(),
		NodeSettings: m.AddNodeSettings,
		Operations:   feature.Operations{operation.Hardening: m.Unfinished},
		Check: func(ctx context.Context, s *peer.Status) []health.Warning {
			current, err := m.Status()
			if err != nil {
				return []health.Warning{feature.Unchecked("", "the security settings", err)}
			}
			s.Security = &current
			if m.identity.Alone { // A restore drill has no leader's tasks.
				return nil
			}
			warnings, err := m.checkDefaults(ctx, s.Security)
			if err != nil {
				return []health.Warning{feature.Unchecked("", "the security defaults", err)}
			}
			return feature.AddProblems(s, warnings)
		},
	}
}
