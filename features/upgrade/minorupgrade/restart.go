package minorupgrade

import (
	"cmp"
	"context"
	"errors"
	"reflect"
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
	for _, member := range m.Raft.Members() {
		if r, found := reports[member.ID.String()]; found && r.Minor != want {
			pending = append(pending, pendingPeer{member.ID.String(), member.Name, r})
		}
	}
	return pending, err
}

// followVersion keeps this peer's report current, and restarts the peer when the cluster's version has changed.
func (m *Manager) followVersion(ctx context.Context) error {
	lastError := ""
	return m.repeat(ctx, func(ctx context.Context) (bool, error) {
		done, err := m.reconcile(ctx)
		if errors.Is(err, feature.ErrRestart) {
			m.Log.Info("the cluster's Kubernetes version has changed; restarting this peer")
			m.DrainWrites(ctx)
			return false, err
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, records.ErrChanged) && err.Error() != lastError {
			lastError = err.Error()
			m.Log.Warn("cannot sync the Kubernetes version; retrying", "error", err)
		}
		return done && err == nil, nil
	})
}

func (m *Manager) reconcile(ctx context.Context) (done bool, err error) {
	active := m.active.Load()
	if active == nil || !m.Ready() {
		return false, nil
	}
	want, version, err := clusterversion.Read(m.Records)
	if err != nil {
		return false, err
	}
	report := peerReport{
		Minor: active.minor, FeatureGates: m.Settings.FeatureGates, RuntimeConfig: m.Settings.RuntimeConfig,
		AdmissionPlugins: slices.Concat(m.Settings.EnableAdmissionPlugins, m.Settings.DisableAdmissionPlugins),
	}
	if want.Minor == active.minor {
		return true, m.storeReport(ctx, report)
	}
	_ = clusterversion.SaveCopy(m.Settings.StateDir, want.Minor) // Settle repeats this after the restart, and logs a failure.
	if err := m.CheckNextStart(); err != nil {
		report.Problem = err.Error()
	}
	pending, err := m.pendingPeers(want.Minor)
	if err := cmp.Or(err, m.storeReport(ctx, report)); err != nil || report.Problem != "" || !m.hasTurn(ctx, pending) {
		return false, err
	}
	report.Restarting = true
	values := map[string]any{reportsPrefix + m.Identity.ID: report}
	restart := operations.Disruption{Kind: operation.MinorUpgrade, Peer: m.Identity.Name, How: operation.Restart, Step: m.Identity.ID}
	lock, err := m.Operations.PrepareLock(ctx, restart, values)
	if err != nil {
		return false, err
	}
	return false, cmp.Or(m.write(ctx, values, append(lock, version)...), feature.ErrRestart)
}

// hasTurn is false while another peer has not come back. The leader restarts last, so that the leadership moves only once.
func (m *Manager) hasTurn(ctx context.Context, pending []pendingPeer) bool {
	leads := m.raftStatus(ctx).Leader.String() == m.Identity.ID
	return !slices.ContainsFunc(pending, func(p pendingPeer) bool { return p.id != m.Identity.ID && (p.Restarting || leads) })
}

func (m *Manager) raftStatus(ctx context.Context) raftfsm.Status {
	ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
	defer cancel()
	return m.Raft.Status(ctx)
}

// storeReport stores this peer's report if it has changed, and with it deletes the reports of former peers.
func (m *Manager) storeReport(ctx context.Context, report peerReport) error {
	reports, err := records.List[peerReport](m.Records, reportsPrefix)
	if err != nil || reflect.DeepEqual(reports[m.Identity.ID], report) {
		return err
	}
	for _, member := range m.Raft.Members() {
		delete(reports, member.ID.String())
	}
	values := map[string]any{}
	for id := range reports {
		values[reportsPrefix+id] = nil
	}
	values[reportsPrefix+m.Identity.ID] = report
	return m.write(ctx, values)
}
