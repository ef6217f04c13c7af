package restore

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
)

// This file keeps workloads running that come from a cluster without this one's default Pod Security level.

const enforceLabel = podsecurity.EnforceLabel

// exemptForWorkloads labels a Namespace without a level of its own as privileged, if one of the objects violates the
// baseline level. It describes that object, or returns "".
func exemptForWorkloads(namespace *object, objects []*object) string {
	labels := namespace.GetLabels()
	if labels[enforceLabel] != "" || namespace.GetName() == metav1.NamespaceSystem {
		return ""
	}
	for _, o := range objects {
		if hasFinished(o) {
			continue
		}
		if violation := podsecurity.ManifestViolation(o); violation != "" {
			if labels == nil {
				labels = map[string]string{}
			}
			labels[enforceLabel] = podsecurity.Privileged
			namespace.SetLabels(labels)
			return fmt.Sprintf("%s (%s)", refOf(o), violation)
		}
	}
	return ""
}

// exemptSavedNamespace also checks the generated pods, because operators and webhooks add to what a template shows.
func (s *State) exemptSavedNamespace() {
	if namespace := s.objects[Ref{kindNamespace, s.namespace}]; namespace != nil {
		s.exemptedFor = exemptForWorkloads(namespace, slices.Concat(s.sortedObjects(), s.ofKind(kindPod)))
	}
}

// exemptImportedNamespace is exemptForWorkloads for the selected objects that an import copies, and their pods.
func (p *importPlanner) exemptImportedNamespace(namespace *object, selected []*object) string {
	name := namespace.GetName()
	copied := slices.DeleteFunc(slices.Clone(selected), func(o *object) bool {
		return o.GetNamespace() != name || p.components.replacement[o] != "" && !p.isNamed(o) || slices.ContainsFunc(p.Exclude, refOf(o).matches)
	})
	if len(p.Include) == 0 {
		for _, pod := range p.old.in(name).ofKind(kindPod) {
			if replacementByImage(pod) == "" && !isStaticPod(pod) {
				copied = append(copied, pod)
			}
		}
	}
	return exemptForWorkloads(namespace, copied)
}

// warnOfExemption takes the step of a Namespace, and the result of exemptForWorkloads.
func (s *Step) warnOfExemption(workload string) {
	switch {
	case workload == "", s.live != nil && podsecurity.IsExempt(s.live):
	case s.writes() && podsecurity.IsExempt(s.saved):
		s.warn("it is exempted from Pod Security for %s, so whoever can create pods in it is root on the nodes", workload)
	default:
		s.warn("Pod Security may reject the pods of %s: to allow them, run `%s`", workload, podsecurity.ExemptCommand(s.Name))
	}
}

// levelsByStrictness has "" for the cluster's default, which is privileged or baseline.
var levelsByStrictness = []string{"privileged", "", "baseline", "restricted"}

func checkPodSecurityLevel(p *planner, s *Step) {
	level := func(namespace *object) string {
		labels := namespace.GetLabels()
		return cmp.Or(labels[enforceLabel], "default") + ":" + cmp.Or(labels[enforceLabel+"-version"], "latest")
	}
	strictness := func(namespace *object) int {
		return slices.Index(levelsByStrictness, namespace.GetLabels()[enforceLabel])
	}
	switch {
	case s.Action != Revert, level(s.saved) == level(s.live):
	case strictness(s.saved) < strictness(s.live) && p.withholdsAccess():
		s.warn("it keeps the stricter Pod Security level %s: to return to %s, run the restore again with --include %s", level(s.live), level(s.saved), s.Ref)
		s.keepField("metadata", "labels", enforceLabel)
		s.keepField("metadata", "labels", enforceLabel+"-version")
	default:
		s.warn("its enforced Pod Security level changes from %s to %s: set the label %s again if the newer level should stay", level(s.live), level(s.saved), enforceLabel)
	}
	s.warnOfExemption(p.saved.exemptedFor)
}
