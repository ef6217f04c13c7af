package hardening

import (
	"context"
	"fmt"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// This file finds the reasons why a cluster with the legacy profile must not get the standard one unasked.

const (
	// staleTokensKey exists once a peer has accepted a pod's token that the standard profile would let expire.
	staleTokensKey    = security.Key + "/stale-tokens"
	staleTokensMetric = "serviceaccount_stale_tokens_total"
	// staleTokensInterval must be well below hardeningDelay.
	staleTokensInterval = 30 * time.Second
)

// staleTokensRecord is the value of staleTokensKey.
type staleTokensRecord struct {
	Peer string `json:"peer"`
}

// watchStaleTokens stores what this peer's counter shows, because the leader decides and a restart resets the counter.
func (m *Manager) watchStaleTokens(ctx context.Context) error {
	for delay.Sleep(ctx, staleTokensInterval) && !m.Active().Hardened() {
		done, err := m.recordStaleTokens(ctx)
		if err != nil {
			m.log.Warn("cannot record that pods use stale tokens; retrying", "error", err)
		} else if done {
			break
		}
	}
	return nil
}

func (m *Manager) recordStaleTokens(ctx context.Context) (recorded bool, err error) {
	if !m.deps.Ready() || !m.deps.HasRecoveryKey() { // Without a key, the cluster is not hardened anyway.
		return false, nil
	}
	families, _ := m.deps.APIMetrics.Gather() // The other metrics are valid if one of them fails.
	if !slices.ContainsFunc(families, func(f *dto.MetricFamily) bool {
		return f.GetName() == staleTokensMetric && len(f.GetMetric()) > 0 && f.GetMetric()[0].GetCounter().GetValue() > 0
	}) {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return true, m.deps.Records.Write(ctx, map[string]any{staleTokensKey: staleTokensRecord{Peer: m.identity.Name}})
}

// legacyObstacle returns what the standard profile would break, with the remedy, or "". An operator who runs
// `controld harden` accepts that.
func (m *Manager) legacyObstacle(ctx context.Context) (string, error) {
	if !m.deps.HasRecoveryKey() {
		return "it has no recovery key, which a restore on new hosts would need for the Secrets: run `controld recovery-key`", nil
	}
	var stale staleTokensRecord
	version, err := m.deps.Records.Get(staleTokensKey, &stale)
	if err != nil {
		return "", err
	}
	if version.Revision != 0 {
		return fmt.Sprintf("peer %s has seen a pod use its token for more than an hour, which would fail: "+
			"make the applications reread their token file, and then run `controld harden`", stale.Peer), nil
	}
	binding, err := m.findOwnAdminBinding(ctx)
	if err != nil || binding == "" {
		return "", err
	}
	return fmt.Sprintf("%s names the group %s, whose members would be rejected: rename that group", binding, admincredential.Group), nil
}

// findOwnAdminBinding names a binding with which the operator uses the administrators' group for other people, or returns "".
func (m *Manager) findOwnAdminBinding(ctx context.Context) (string, error) {
	kube, _, _, err := m.deps.Kube()
	if err != nil {
		return "", err
	}
	isAdminGroup := func(s rbacv1.Subject) bool { return s.Kind == rbacv1.GroupKind && s.Name == admincredential.Group }
	clusterBindings, err := kube.RbacV1().ClusterRoleBindings().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", fmt.Errorf("list ClusterRoleBindings: %w", err)
	}
	for _, b := range clusterBindings.Items {
		if b.Name != admincredential.Group && slices.ContainsFunc(b.Subjects, isAdminGroup) { // An interrupted hardening leaves that one.
			return "ClusterRoleBinding " + b.Name, nil
		}
	}
	bindings, err := kube.RbacV1().RoleBindings("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", fmt.Errorf("list RoleBindings: %w", err)
	}
	for _, b := range bindings.Items {
		if slices.ContainsFunc(b.Subjects, isAdminGroup) {
			return "RoleBinding " + b.Namespace + "/" + b.Name, nil
		}
	}
	return "", nil
}
