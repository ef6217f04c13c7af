package hardening

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
)

// This file gives a cluster of an earlier release the defaults of a new one. The leader decides from the stored state
// alone, so it makes no difference whether that state comes from `controld upgrade`, from apt or from a restore.

const (
	// hardeningDelay is how long a legacy cluster must be ready for the standard profile. It lets the command that has
	// upgraded or restored the cluster finish before the peers restart, and lets pods show that they use stale tokens.
	hardeningDelay = 2 * time.Minute
	// migrationInterval separates the steps of an unfinished migration.
	migrationInterval = 5 * time.Second
)

// isMigrated reports whether the leader has nothing left to do.
func (m *Manager) isMigrated() bool {
	enforcement, err := podsecurity.ReadEnforcement(m.deps.Records.Local)
	if err != nil || !enforcement.IsRecorded() {
		return false
	}
	settings, _, err := m.stored()
	return err == nil && settings.Hardened()
}

// migrate runs on the leader until ctx ends.
func (m *Manager) migrate(ctx context.Context) error {
	changed := m.deps.Records.Changes(ctx, security.Key)
	var readySince time.Time
	for lastError := ""; ; {
		var again <-chan time.Time
		if !m.isMigrated() {
			if err := m.migrateStep(ctx, &readySince); err != nil && ctx.Err() == nil && err.Error() != lastError {
				lastError = err.Error()
				m.log.Warn("cannot give the cluster the security defaults of this release; retrying", "error", err)
			}
			again = time.After(migrationInterval)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// migrateStep does what is due. readySince is zero until a legacy cluster is ready for the standard profile.
func (m *Manager) migrateStep(ctx context.Context, readySince *time.Time) error {
	if old, err := m.peersWithoutBaseline(); err != nil || len(old) > 0 || !m.deps.Ready() {
		*readySince = time.Time{}
		return err
	}
	if err := m.enforceBaseline(ctx); err != nil {
		return err
	}
	if settings, _, err := m.stored(); err != nil || settings.Hardened() {
		return err
	}
	if !m.deps.HasRecoveryKey() || m.deps.Operations.Check(ctx, operation.Hardening) != nil {
		*readySince = time.Time{}
		return nil //nolint:nilerr // The status reports both reasons.
	}
	if readySince.IsZero() {
		*readySince = time.Now()
	}
	if time.Since(*readySince) < hardeningDelay {
		return nil
	}
	*readySince = time.Time{}
	obstacle, err := m.legacyObstacle(ctx)
	if err != nil {
		return err
	}
	if obstacle != "" {
		return errors.New(obstacle)
	}
	_, err = m.harden(ctx, securityapi.HardenRequest{})
	return err
}

// checkDefaults adds the state of Pod Security to s, and warns if the cluster lacks defaults that it should have by now.
func (m *Manager) checkDefaults(ctx context.Context, s *peer.SecurityStatus) (warnings []health.Warning, err error) {
	kube, _, _, err := m.deps.Kube()
	if err != nil {
		return nil, err
	}
	withoutQuorum := metav1.ListOptions{ResourceVersion: "0"}
	if s.ExemptNamespaces, err = listExemptNamespaces(ctx, kube, withoutQuorum); err != nil || m.isMigrated() {
		return nil, err
	}
	enforcement, err := podsecurity.ReadEnforcement(m.deps.Records.Local)
	if err != nil {
		return nil, err
	}
	old, err := m.peersWithoutBaseline()
	if err != nil {
		return nil, err
	}
	switch {
	case enforcement.IsOn():
	case len(old) > 0:
		s.PodSecurityWaitsFor = old
	default:
		warnings = append(warnings, health.Newf(health.SecurityOutdated, "", "the default Pod Security level is not enforced yet, because the leader is "+
			"still exempting the namespaces that need it: if this lasts, read `journalctl -u controld` on the leader").WithSubject("Pod Security"))
	}
	if s.Settings.Hardened() || len(old) > 0 {
		return warnings, nil
	}
	outlook, err := m.describeLegacy(ctx)
	if err != nil {
		return nil, err
	}
	return append(warnings, health.Newf(health.SecurityOutdated, "", "%s", outlook).WithSubject("the profile")), nil
}

// describeLegacy says what will happen to a cluster with the legacy profile.
func (m *Manager) describeLegacy(ctx context.Context) (string, error) {
	obstacle, err := m.legacyObstacle(ctx)
	if obstacle != "" {
		obstacle = "It keeps that profile, because " + obstacle
	}
	return "the cluster has the legacy security profile, so Secrets are not encrypted and pods can evade network policies. " + cmp.Or(obstacle,
		"It gets the standard profile within minutes, which restarts the peers one at a time: if not, `controld harden --dry-run` shows why"), err
}

// FinishUpgrade enforces the default level at the end of an upgrade from 0.2.0, and describes the result for the operator.
// It cannot fail, because the leader keeps trying.
func (m *Manager) FinishUpgrade(ctx context.Context) []string {
	notes, err := m.finishUpgrade(ctx)
	if err != nil {
		notes = append(notes, fmt.Sprintf("the new security defaults may not be in effect yet (%v): see `controld status`", err))
	}
	if m.deps.HasRecoveryKey() {
		notes = append(notes, "a recovery key from 0.2.0 cannot prove that a snapshot or backup comes from this cluster: "+
			"run `controld recovery-key`, and keep the old key for the older ones")
	}
	return append(notes, "peer tokens from 0.2.0 can be used repeatedly until they expire: delete those that `controld token list` shows")
}

func (m *Manager) finishUpgrade(ctx context.Context) (notes []string, err error) {
	if err := m.enforceBaseline(ctx); err != nil {
		return nil, err
	}
	status, err := m.Status()
	if err != nil {
		return nil, err
	}
	warnings, err := m.checkDefaults(ctx, &status)
	if err != nil {
		return nil, err
	}
	kube, _, _, err := m.deps.Kube()
	if err != nil {
		return nil, err
	}
	if status.ExemptNamespaces, err = listExemptNamespaces(ctx, kube, metav1.ListOptions{}); err != nil { // A cache may lack the new labels.
		return nil, err
	}
	notes = append(status.PodSecurityNotes(), health.Messages(warnings)...)
	services, err := kube.CoreV1().Services("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return notes, fmt.Errorf("list Services: %w", err)
	}
	var external []string
	for _, s := range services.Items {
		if len(s.Spec.ExternalIPs) > 0 {
			external = append(external, fmt.Sprintf("%s/%s (%s)", s.Namespace, s.Name, strings.Join(s.Spec.ExternalIPs, " ")))
		}
	}
	if len(external) > 0 {
		notes = append(notes, "only a cluster administrator can add externalIPs now; these Services keep theirs: "+strings.Join(external, ", "))
	}
	return notes, nil
}
