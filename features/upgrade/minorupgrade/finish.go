package minorupgrade

import (
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

// finish raises the cluster's version to that of this program. Repeating it changes nothing.
func (m *Manager) finish(ctx context.Context) (s upgrade.KubernetesStatus, err error) {
	if m.Identity.Alone {
		return s, peer.ErrDrill
	}
	if s, err = m.status(ctx); err != nil {
		return s, err
	}
	r, version, err := clusterversion.Read(m.Records)
	if err != nil || r.Minor >= kubeversion.Built {
		return s, err
	}
	// A rollback needs no admission, so the plan guards the write. It is read before the checks.
	plan, err := m.UpgradePlan()
	if err != nil {
		return s, err
	}
	if err := m.Operations.Check(ctx, operation.MinorUpgrade); err != nil {
		return s, err
	}
	if err := m.checkPeers(ctx); err != nil {
		return s, err
	}
	if err := m.CheckNextStart(); err != nil {
		return s, err
	}
	problems, err := m.CheckRemovals(ctx, m.Support(kubeversion.Built))
	if err != nil {
		return s, err
	}
	if err := problems.Err(); err != nil || hostapi.IsDryRun(ctx) {
		return s, err
	}
	if r.StorageVersions, err = m.storageVersions(r.Minor); err != nil {
		return s, err
	}
	snapshot, err := m.Snapshot(ctx)
	if err != nil {
		return s, fmt.Errorf("take a snapshot: %w", err)
	}
	r.Minor, r.Finishing = kubeversion.Built, true
	err = m.Operations.Admit(ctx, operation.MinorUpgrade, func(ctx context.Context) error {
		return m.write(ctx, map[string]any{clusterversion.Key: r}, version, plan)
	})
	return upgrade.KubernetesStatus{Version: r.Minor.String(), Snapshot: snapshot, State: operation.Running, Progress: "restarting the peers"}, err
}

// checkPeers fails unless every peer is known to have a program for the new version.
func (m *Manager) checkPeers(ctx context.Context) error {
	for _, p := range m.raftStatus(ctx).Peers {
		if problem := operations.PeerHealth(p).Problem; problem != "" {
			return fmt.Errorf("peer %s %s: repair it, or remove it with `controld member remove`", p.Member.Name, problem)
		}
		if built, err := kubeversion.Parse(p.Version); err != nil || built != kubeversion.Built {
			return fmt.Errorf("peer %s runs %s, which is not a release for Kubernetes %s: run `controld upgrade` first", p.Member.Name, p.Version, kubeversion.Built)
		}
	}
	return nil
}

func (m *Manager) status(ctx context.Context) (s upgrade.KubernetesStatus, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if err := m.Records.ReadIndex(ctx); err != nil {
		return s, fmt.Errorf("read the Kubernetes version: %w: see `controld status`", err)
	}
	r, _, err := clusterversion.Read(m.Records)
	if err != nil {
		return s, err
	}
	s.Version = r.Minor.String()
	unfinished, err := m.Unfinished(ctx)
	if err != nil {
		return s, err
	}
	if len(unfinished) > 0 {
		s.State, s.Progress = unfinished[0].State, unfinished[0].Progress
	}
	return s, nil
}

// Unfinished is the operations.Source of a minor upgrade.
func (m *Manager) Unfinished(context.Context) ([]operation.Status, error) {
	r, _, err := clusterversion.Read(m.Records)
	if err != nil {
		return nil, err
	}
	pending, err := m.pendingPeers(r.Minor)
	if err != nil || len(pending) == 0 && !r.Finishing {
		return nil, err
	}
	s := operation.Status{Kind: operation.MinorUpgrade, State: operation.Waiting, Progress: "migrating the stored objects: see `kubectl get storageversionmigrations`"}
	if len(pending) > 0 {
		s.State, s.Progress = operation.Running, fmt.Sprintf("%d of the peers must restart with Kubernetes %s", len(pending), r.Minor)
	}
	for _, p := range pending {
		if p.Restarting {
			s.State, s.Progress, s.Steps = operation.Running, "waiting for peer "+p.name+" to restart", append(s.Steps, p.id)
		} else if p.Problem != "" && len(s.Steps) == 0 {
			s.State, s.Progress = operation.Stopped, "peer "+p.name+" would not start again: "+p.Problem
		}
	}
	return []operation.Status{s}, nil
}
