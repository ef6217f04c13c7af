package hardening

import (
	"cmp"
	"context"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// workloadCheck describes the effect of one control on a workload. It returns "" if there is none.
type workloadCheck func(workload) string

// previewCIS adds to r the workloads that the CIS profile affects. It checks pods as well as templates, because
// webhooks and custom controllers create pods that match no template. Outside a dry run, it checks only Pod Security,
// which needs no request to the nodes.
func (m *Manager) previewCIS(ctx context.Context, r *securityapi.HardenResult) error {
	kube, nodes, pods, err := m.deps.Kube()
	if err != nil {
		return err
	}
	index, err := listWorkloads(ctx, kube)
	if err != nil {
		return err
	}
	admission, err := podsecurity.Load(m.deps.AdmissionConfig, security.CIS)
	if err != nil {
		return err
	}
	checks := map[string]workloadCheck{}
	if r.DryRun {
		pidLimit, warnings := newPIDLimitCheck(ctx, kube, nodes)
		r.Warnings = append(r.Warnings, warnings...)
		checks["seccomp"], checks["pid-limit"] = newSeccompCheck(nodes), pidLimit
	}
	if m.deps.PodSecurityDisabled || admission.Overridden {
		r.Warnings = append(r.Warnings, "the profile does not change Pod Security, because disableAdmissionPlugins lists it or admissionConfig sets its default level: see `controld config`")
	} else if checks["pod-security"], err = newPodSecurityCheck(ctx, kube, admission); err != nil {
		return err
	}
	r.Affected = affectedWorkloads(index, pods, checks)
	return nil
}

// affectedWorkloads returns at most one entry for each control and top-level workload, sorted.
func affectedWorkloads(index workloadIndex, pods []*podtable.Row, checks map[string]workloadCheck) (affected []securityapi.AffectedWorkload) {
	inspect := func(w workload) {
		owner := index.topOwner(w)
		for control, check := range checks {
			if effect := check(w); effect != "" {
				affected = append(affected, securityapi.AffectedWorkload{
					Namespace: owner.object.GetNamespace(), Kind: owner.kind, Name: owner.object.GetName(), Control: control, Effect: effect,
				})
			}
		}
	}
	for _, w := range index {
		if index.topOwner(w) == w { // the ReplicaSets of a Deployment include its past revisions
			inspect(w)
		}
	}
	for _, p := range pods {
		if !p.Terminal() {
			inspect(podWorkload(p.Pod()))
		}
	}
	compare := func(a, b securityapi.AffectedWorkload) int {
		return cmp.Or(cmp.Compare(a.Control, b.Control), cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	}
	slices.SortStableFunc(affected, compare)
	return slices.CompactFunc(affected, func(a, b securityapi.AffectedWorkload) bool { return compare(a, b) == 0 })
}

// newPodSecurityCheck evaluates the default level with the admission plugin's own checks.
func newPodSecurityCheck(ctx context.Context, kube kubernetes.Interface, c podsecurity.Config) (workloadCheck, error) {
	namespaces, err := listWithDefaultLevel(ctx, kube)
	if err != nil {
		return nil, err
	}
	checker := podsecurity.NewChecker(c.PodSecurity, namespaces)
	return func(w workload) string {
		if reason := checker.Rejection(w.object.GetNamespace(), &w.template.ObjectMeta, &w.template.Spec); reason != "" {
			return "new pods are rejected: " + reason
		}
		return ""
	}, nil
}

// newSeccompCheck finds the containers that run without a seccomp profile now and would get the runtime's.
func newSeccompCheck(nodes []*corev1.Node) workloadCheck {
	hasDefault := map[string]bool{}
	for _, n := range nodes {
		if r, _ := nodeReport(n); r.SeccompDefault {
			hasDefault[n.Name] = true
		}
	}
	everywhere := len(nodes) > 0 && len(hasDefault) == len(nodes)
	return func(w workload) string {
		spec := &w.template.Spec
		if everywhere || hasDefault[spec.NodeName] || spec.SecurityContext != nil && spec.SecurityContext.SeccompProfile != nil {
			return ""
		}
		var names []string
		for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
			if sc := c.SecurityContext; sc == nil || sc.SeccompProfile == nil && (sc.Privileged == nil || !*sc.Privileged) {
				names = append(names, c.Name)
			}
		}
		if len(names) == 0 {
			return ""
		}
		return "RuntimeDefault applies at the next start of: " + strings.Join(names, ", ")
	}
}
