// Package minorupgrade moves a cluster to the next Kubernetes minor version, and checks that nothing needs what that
// version removes.
//
// Every peer serves the version in the cluster's record, so new packages do not change the API. Finish raises that
// version. The peers then restart one at a time, and the leader migrates the resources whose storage version has changed.
package minorupgrade

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	keyPrefix     = "/tripod/kubernetes/"
	storeTimeout  = 20 * time.Second
	retryInterval = 500 * time.Millisecond
)

// Config has the parts of a peer that a Manager uses.
type Config struct {
	Identity   peer.Identity
	Settings   peer.Config
	Records    records.Store
	Raft       operations.Raft
	Operations *operations.Registry
	Log        *slog.Logger
	// Ready reports whether this peer serves the Kubernetes API.
	Ready        func() bool
	Client       func() (kubernetes.Interface, error)
	Applications func(context.Context) (map[string]*applications.Record, error)
	// Decrypter returns a function that works until the context ends.
	Decrypter func(context.Context) DecryptFunc
	// Support returns what this program knows about a version.
	Support func(kubeversion.Minor) apisupport.Support
	// UpgradePlan returns the version of the stored upgrade plan.
	UpgradePlan func() (records.Version, error)
	// Snapshot takes a snapshot and returns its path.
	Snapshot func(context.Context) (string, error)
	// CheckNextStart returns an error if this peer would not start again.
	CheckNextStart func() error
	// DrainWrites is called before a restart.
	DrainWrites func(context.Context)
}

// DecryptFunc returns the plaintext of a value that is encrypted at rest.
type DecryptFunc = func(key string, stored []byte) ([]byte, error)

// Manager holds the version that this peer serves. It is safe for concurrent use.
type Manager struct {
	Config
	active   atomic.Pointer[activeVersion] // nil before Settle
	requests chan apiRequest
}

type activeVersion struct {
	minor kubeversion.Minor
	// resources and earlierResources have the kinds of this version and of the one before it.
	resources, earlierResources map[schema.GroupVersionResource]string
}

// New returns a Manager. It starts nothing.
func New(c Config) *Manager { return &Manager{Config: c, requests: make(chan apiRequest, 256)} }

// Settle returns the version that this process must serve. On the first peer of a new cluster, it creates the record.
// The store must have caught up.
func (m *Manager) Settle(ctx context.Context) (kubeversion.Minor, error) {
	r, version, err := clusterversion.Read(m.Records)
	if err != nil {
		return 0, err
	}
	if id := m.Identity; version.Revision == 0 && id.Phase == peer.PhaseInit && id.InitialKubernetesMinor != 0 {
		r.Minor = kubeversion.Minor(id.InitialKubernetesMinor)
		if err := m.write(ctx, map[string]any{clusterversion.Key: r}, version); err != nil {
			return 0, err
		}
	}
	if err := kubeversion.CheckPeer(kubeversion.Built, r.Minor); err != nil {
		return 0, err
	}
	if err := clusterversion.SaveCopy(m.Settings.StateDir, r.Minor); err != nil { // A full disk must not prevent the start.
		m.Log.Warn("cannot save the copy of the Kubernetes version", "error", err)
	}
	m.active.Store(&activeVersion{r.Minor, m.Support(r.Minor).Served.Resources(), m.Support(r.Minor - 1).Served.Resources()})
	return r.Minor, nil
}

func (m *Manager) write(ctx context.Context, values map[string]any, guards ...records.Version) error {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return m.Records.Write(ctx, values, guards...)
}

// Feature serves `controld upgrade finish`, and performs it.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "Kubernetes version", Run: m.followVersion}, {Name: "API requests", Run: m.storeRequests}},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("minor-upgrade", func(ctx context.Context) error { return m.repeat(ctx, m.migrate) })},
		Routes: []hostapi.Handler{
			hostapi.Handle(upgrade.KubernetesRoute, hostapi.NoRequest(m.status)),
			hostapi.Handle(upgrade.FinishRoute, hostapi.NoRequest(m.finish)),
			hostapi.Handle(upgrade.ForgetRequestsRoute, hostapi.NoRequest(m.forgetRequests)),
		},
		Operations: feature.Operations{operation.MinorUpgrade: m.Unfinished},
		Warnings: func() []health.Warning {
			r, _, err := clusterversion.Read(m.Records)
			if err != nil || m.active.Load() == nil || r.Minor >= kubeversion.Built {
				return nil
			}
			return health.FromMessages(health.KubernetesEmulated, "", fmt.Sprintf("the cluster emulates Kubernetes %s: `controld upgrade finish` moves it to %s", r.Minor, kubeversion.Built))
		},
	}
}

// repeat calls step until it fails or ctx ends. After a step that is done, it waits for a change of this package's keys.
func (m *Manager) repeat(ctx context.Context, step func(context.Context) (done bool, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	changed := m.Records.Changes(ctx, keyPrefix)
	for {
		done, err := step(ctx)
		if err != nil && ctx.Err() == nil {
			return err
		}
		var retry <-chan time.Time
		if !done {
			retry = time.After(retryInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}
