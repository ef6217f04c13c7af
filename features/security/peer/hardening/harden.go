package hardening

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// harden stores the requested settings, or previews their effects. It is idempotent.
func (m *Manager) harden(ctx context.Context, q securityapi.HardenRequest) (r securityapi.HardenResult, err error) {
	if m.identity.Alone {
		return r, peer.ErrDrill
	}
	if err := m.catchUp(ctx); err != nil {
		return r, err
	}
	previous, version, err := m.stored()
	if err != nil {
		return r, err
	}
	want, err := q.ApplyTo(previous)
	r = securityapi.HardenResult{Previous: previous, Settings: want, Changed: want != previous, DryRun: q.DryRun}
	if err != nil {
		return r, err
	}
	if r.Changed {
		if r.Blockers, err = m.preflight(ctx, want); err != nil {
			return r, err
		}
		r.Warnings = m.warnings()
	}
	switch {
	case q.DryRun && want.Profile == security.CIS:
		err = m.previewCIS(ctx, &r)
		return r, err
	case q.DryRun || !r.Changed:
		return r, nil
	case len(r.Blockers) > 0:
		return r, fmt.Errorf("the security settings were not changed:\n  %s", strings.Join(r.Blockers, "\n  "))
	}
	if want.Profile == security.CIS && previous.Profile != security.CIS {
		if err := m.previewCIS(ctx, &r); err != nil {
			r.Warnings = append(r.Warnings, "the workloads were not checked against Pod Security: "+err.Error())
		}
	}
	return r, m.deps.Operations.Admit(ctx, operation.Hardening, func(ctx context.Context) error {
		return m.storeSettings(ctx, previous, want, version)
	})
}

func (m *Manager) storeSettings(ctx context.Context, previous, want security.Settings, guard records.Version) error {
	if err := m.deps.PrepareAPI(ctx, false); err != nil {
		return fmt.Errorf("the security settings were not changed: %w", err)
	}
	// The admin group is bound now, so an interrupted command must not cancel the write.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()
	if err := m.deps.Records.Write(ctx, map[string]any{security.Key: security.NewRecord(want)}, guard); err != nil {
		if !previous.Hardened() {
			// Removing the binding here could lock out the administrator: a write that timed out may still be
			// committed, and a concurrent command may succeed.
			err = fmt.Errorf("%w; the group %s is already bound to cluster-admin: repeat this command, or, if the cluster stays unhardened, run `kubectl delete clusterrolebinding %[2]s`", err, admincredential.Group)
		}
		return err
	}
	m.log.Info("the security settings were changed", "from", previous.String(), "to", want.String())
	return nil
}

// warnings returns the risks of a change that do not prevent it.
func (m *Manager) warnings() (warnings []string) {
	if len(m.deps.Raft.Members()) < 3 {
		warnings = append(warnings, "with fewer than three peers, the API is unavailable while a peer restarts; pods keep running")
	}
	if !m.deps.HasRecoveryKey() {
		warnings = append(warnings, "the cluster has no recovery key, so the Secrets in new snapshots cannot be restored if all peers are lost: run `controld recovery-key`")
	}
	return warnings
}

// preflight returns the reasons why the cluster cannot apply the settings.
func (m *Manager) preflight(ctx context.Context, want security.Settings) (blockers []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if conflict := m.deps.Operations.Check(ctx, operation.Hardening); conflict != nil {
		return []string{conflict.Error()}, nil //nolint:nilerr // The other checks would report the hosts that are restarting.
	}
	if err := m.deps.CheckNextStart(); err != nil {
		blockers = append(blockers, fmt.Sprintf("peer %s would not start again: %v", m.identity.Name, err))
	}
	peers, err := m.observePeers(ctx)
	if err != nil {
		return nil, err
	}
	for _, p := range peers {
		switch {
		case !p.reachable:
			blockers = append(blockers, "peer "+p.name+" is down or unhealthy: repair or remove it (see `controld status`)")
		case p.report.Format == 0 || p.report.Version != p.version:
			blockers = append(blockers, "peer "+p.name+" is still starting: wait for it")
		}
	}
	if err := m.deps.PrepareAPI(ctx, true); err != nil {
		blockers = append(blockers, err.Error())
	}
	_, nodes, _, err := m.deps.Kube()
	for _, n := range nodes {
		if report, ok := nodeReport(n); !ok {
			blockers = append(blockers, "node "+n.Name+" is still starting or does not run noded: wait for it, or delete its Node")
		} else if report.HardeningBlocker != "" {
			blockers = append(blockers, "node "+n.Name+" could not start pods after hardening: "+report.HardeningBlocker)
		} else if why := security.PodEncryptionObstacle(n.Annotations); why != "" && want.PodEncryption == security.WireGuard {
			blockers = append(blockers, "node "+n.Name+" cannot encrypt pod traffic: "+why)
		}
	}
	slices.Sort(blockers)
	return blockers, err
}
