package hardening

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/records"
)

// This file starts to enforce the default Pod Security level in a cluster whose workloads were admitted without it.

var baselineRecord = podsecurity.BaselineRecord{Format: 1}

// forgetOutdatedBaseline makes the leader check the workloads again after a rollback. It must precede this peer's report,
// which overwrites the evidence.
func (m *Manager) forgetOutdatedBaseline(ctx context.Context) error {
	enforcement, err := podsecurity.ReadEnforcement(m.deps.Records.Local)
	if err != nil || !enforcement.IsOutdated() {
		return err
	}
	return m.deps.Records.Write(ctx, map[string]any{podsecurity.BaselineKey: nil})
}

// peersWithoutBaseline returns the names of the peers that may still admit any pod.
func (m *Manager) peersWithoutBaseline() (names []string, err error) {
	reports, err := records.List[peerReport](m.deps.Records, security.PeerReportsPrefix)
	if err != nil {
		return nil, err
	}
	for _, member := range m.deps.Raft.Members() {
		if !reports[member.ID.String()].EnforcesBaseline {
			names = append(names, member.Name)
		}
	}
	slices.Sort(names)
	return names, nil
}

// enforceBaseline exempts the namespaces that need it, and then turns the default level on. It does nothing while a peer
// runs 0.2.0, because that peer can admit further workloads. It is idempotent.
func (m *Manager) enforceBaseline(ctx context.Context) error {
	m.enforcing.Lock()
	defer m.enforcing.Unlock()
	if err := m.catchUp(ctx); err != nil {
		return err
	}
	enforcement, err := podsecurity.ReadEnforcement(m.deps.Records.Local)
	if err != nil || enforcement.IsRecorded() {
		return err
	}
	if old, err := m.peersWithoutBaseline(); err != nil || len(old) > 0 {
		return err
	}
	record := map[string]any{podsecurity.BaselineKey: baselineRecord}
	if enforcement.IsOn() { // A workload that the CIS profile has rejected must not gain an exemption.
		return m.deps.Records.Write(ctx, record)
	}
	if err := m.exemptNamespaces(ctx); err != nil {
		return err
	}
	if err := m.deps.Records.Write(ctx, record); err != nil {
		return err
	}
	m.log.Info("the cluster now enforces its default Pod Security level")
	return m.exemptNamespaces(ctx) // for the workloads that were admitted during the first pass
}

// exemptNamespaces labels each namespace that has the default level and a workload that violates it.
func (m *Manager) exemptNamespaces(ctx context.Context) error {
	if m.deps.PodSecurityDisabled {
		return nil
	}
	config, err := podsecurity.Load(m.deps.AdmissionConfig, m.Active().Profile)
	if err != nil || config.Overridden {
		return err
	}
	kube, _, _, err := m.deps.Kube()
	if err != nil {
		return err
	}
	namespaces, err := listWithDefaultLevel(ctx, kube)
	if err != nil {
		return err
	}
	reasons, err := m.findRejectedWorkloads(ctx, podsecurity.NewChecker(config.PodSecurity, namespaces))
	if err != nil {
		return err
	}
	for _, namespace := range namespaces {
		if reason := reasons[namespace.Name]; reason != "" {
			if err := exempt(ctx, kube, namespace, reason); err != nil {
				return fmt.Errorf("exempt namespace %s from Pod Security: %w", namespace.Name, err)
			}
			m.log.Warn("exempted a namespace from Pod Security, because a workload needs it", "namespace", namespace.Name, "workload", reason)
		}
	}
	return nil
}

// findRejectedWorkloads describes one rejected workload of each namespace.
func (m *Manager) findRejectedWorkloads(ctx context.Context, checker *podsecurity.Checker) (map[string]string, error) {
	kube, _, pods, err := m.deps.Kube()
	if err != nil {
		return nil, err
	}
	index, err := listWorkloads(ctx, kube)
	if err != nil {
		return nil, err
	}
	manifests, err := m.deps.ApplicationObjects(ctx)
	if err != nil {
		return nil, err
	}
	reasons := map[string]string{}
	inspect := func(w workload) {
		namespace := cmp.Or(w.object.GetNamespace(), metav1.NamespaceDefault)
		if reasons[namespace] != "" {
			return
		}
		if violation := checker.Rejection(namespace, &w.template.ObjectMeta, &w.template.Spec); violation != "" {
			owner := index.topOwner(w)
			reasons[namespace] = fmt.Sprintf("%s %s: %s", owner.kind, owner.object.GetName(), violation)
		}
	}
	for _, uid := range slices.Sorted(maps.Keys(index)) {
		if w := index[uid]; index.topOwner(w) == w { // The ReplicaSets of a Deployment include its past revisions.
			inspect(w)
		}
	}
	for _, row := range pods {
		// A finished pod of a custom controller is the only sign of what that controller's next pod needs.
		owner := metav1.GetControllerOfNoCopy(row)
		if !row.Terminal() || owner != nil && owner.APIVersion != "batch/v1" && index[owner.UID].object == nil {
			inspect(podWorkload(row.Pod()))
		}
	}
	for _, o := range manifests { // A hook runs only when its application is upgraded or removed.
		if template := podsecurity.TemplateOf(o); template != nil {
			inspect(workload{o.GetKind(), o, template})
		}
	}
	return reasons, nil
}

// exempt fails if the namespace has changed since it was read, so that it never overwrites an operator's label.
func exempt(ctx context.Context, kube kubernetes.Interface, namespace *corev1.Namespace, reason string) error {
	patch, err := json.Marshal(metav1.PartialObjectMetadata{ObjectMeta: metav1.ObjectMeta{
		ResourceVersion: namespace.ResourceVersion,
		Labels:          map[string]string{podsecurity.EnforceLabel: podsecurity.Privileged},
		Annotations:     map[string]string{podsecurity.ReasonAnnotation: reason},
	}})
	if err != nil {
		return err
	}
	_, err = kube.CoreV1().Namespaces().Patch(ctx, namespace.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

// listWithDefaultLevel returns the namespaces without an enforced level of their own.
func listWithDefaultLevel(ctx context.Context, kube kubernetes.Interface) (found []*corev1.Namespace, err error) {
	namespaces, err := kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, fmt.Errorf("list namespaces: %w", err)
	}
	for _, namespace := range namespaces.Items {
		if namespace.Labels[podsecurity.EnforceLabel] == "" {
			found = append(found, &namespace)
		}
	}
	return found, nil
}

// listExemptNamespaces returns the sorted names of the namespaces with the label privileged.
func listExemptNamespaces(ctx context.Context, kube kubernetes.Interface, options metav1.ListOptions) (names []string, err error) {
	options.LabelSelector = podsecurity.EnforceLabel + "=" + podsecurity.Privileged
	namespaces, err := kube.CoreV1().Namespaces().List(ctx, options)
	if err != nil {
		return nil, fmt.Errorf("list namespaces: %w", err)
	}
	for _, namespace := range namespaces.Items {
		names = append(names, namespace.Name)
	}
	slices.Sort(names)
	return names, nil
}
