package minorupgrade

import (
	"context"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
)

const reportsPrefix = "/tripod/kubernetes/peers/"

// peerReport has the version and the API settings that a peer runs with.
type peerReport struct {
	Minor            kubeversion.Minor `json:"minor"`
	FeatureGates     map[string]bool   `json:"featureGates"`
	RuntimeConfig    map[string]bool   `json:"runtimeConfig"`
	AdmissionPlugins []string          `json:"admissionPlugins"`
	Restarting       bool              `json:"restarting,omitempty"`
	// Problem says why the peer would not start again.
	Problem string `json:"problem,omitempty"`
}

type pendingPeer struct {
	id, name string
	peerReport
}

// pendingPeers returns the peers that do not serve a version yet. A new peer has no report, and starts with that version.
func (m *Manager) pendingPeers(want kubeversion.Minor) (pending []pendingPeer, err error) {
	reports, err := records.List[peerReport](m.Records, reportsPrefix)
	if err != nil {
		return nil, err
	}
	for _, member := range m.Raft.Members() {
		if r, found := reports[member.ID.String()]; found && r.Minor != want {
			pending = append(pending, pendingPeer{member.ID.String(), member.Name, r})
		}
	}
	return pending, nil
}

// followVersion keeps this peer's report current, and restarts the peer when the cluster's version has changed.
func (m *Manager) followVersion(ctx context.Context) error {
	if !m.rollout().AwaitRestart(ctx) {
		return nil
	}
	m.Log.Info("the cluster's Kubernetes version has changed; restarting this peer")
	m.DrainWrites(ctx)
	return feature.ErrRestart
}

func (m *Manager) rollout() operations.Rollout {
	return operations.Rollout{
		Registry: m.Operations, Kind: operation.MinorUpgrade, Order: operations.LeaderLast, PeerID: m.Identity.ID,
		Subject: "the Kubernetes version", Log: m.Log, Ready: func() bool { return m.active.Load() != nil && m.Ready() },
		WatchPrefix: keyPrefix, ReportsPrefix: reportsPrefix, Observe: m.observeRollout,
	}
}

func (m *Manager) observeRollout() (operations.Observation, error) {
	want, version, err := clusterversion.Read(m.Records)
	if err != nil {
		return operations.Observation{}, err
	}
	active := m.active.Load().minor
	if want.Minor != active {
		_ = clusterversion.SaveCopy(m.Settings.StateDir, want.Minor) // Settle repeats this after the restart, and logs a failure.
	}
	reports, err := records.List[peerReport](m.Records, reportsPrefix)
	if err != nil {
		return operations.Observation{}, err
	}
	return operations.Observation{
		Outdated: active != want.Minor, Step: m.Identity.ID, Guards: []records.Version{version},
		Report: func(restarting bool, problem string) any {
			return peerReport{
				Minor: active, FeatureGates: m.Settings.FeatureGates, RuntimeConfig: m.Settings.RuntimeConfig,
				AdmissionPlugins: slices.Concat(m.Settings.EnableAdmissionPlugins, m.Settings.DisableAdmissionPlugins),
				Restarting:       restarting, Problem: problem,
			}
		},
		Progress: func(id string) operations.Progress {
			r, found := reports[id]
			return operations.ProgressOf(found && r.Minor != want.Minor, r.Restarting)
		},
		CheckNextStart: m.CheckNextStart,
	}, nil
}

func (m *Manager) raftStatus(ctx context.Context) raftfsm.Status {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	return m.Raft.Status(ctx)
}
