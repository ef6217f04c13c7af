package restore

import (
	"maps"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/labels"
)

const findRejectedPods = "look for FailedCreate in `kubectl get events`"

// isNewToPods reports whether a step's limits will apply to workloads whose pods were admitted without them.
func (p *planner) isNewToPods(s *Step) bool {
	return s.changes("spec") && (len(p.live.ofKind(kindPod)) > 0 || slices.ContainsFunc(p.saved.ofKind(kindPod), func(pod *object) bool {
		return s.saved.GetCreationTimestamp().After(pod.GetCreationTimestamp().Time)
	}))
}

func checkLimitRange(p *planner, s *Step) {
	if p.isNewToPods(s) {
		s.warn("some pods were admitted without these limits, so their replacements may get other resources or be rejected: %s", findRejectedPods)
	}
}

func checkQuota(p *planner, s *Step) {
	measured := s.saved
	if s.live != nil {
		measured = s.live
	}
	for _, name := range slices.Sorted(maps.Keys(section(s.saved, "spec", "hard"))) {
		hard, hardErr := resource.ParseQuantity(text(s.saved, "spec", "hard", name))
		used, usedErr := resource.ParseQuantity(text(measured, "status", "used", name))
		// A quota for CPU or memory rejects every pod that does not state its own amount.
		needsAmount := strings.HasSuffix(name, "cpu") || strings.HasSuffix(name, "memory")
		switch {
		case !s.changes("spec", "hard", name):
		case hardErr == nil && usedErr == nil && used.Cmp(hard) > 0:
			s.warn("its limit of %s for %s is below the usage of %s, so replacements are rejected: raise the limit", &hard, name, &used)
		case (s.live == nil || usedErr != nil) && (needsAmount || p.namespaceSurvived()) && p.isNewToPods(s):
			s.warn("some pods were admitted without this quota, so their replacements may be rejected: %s", findRejectedPods)
		}
	}
}

// warnOfNewerLimits marks the limits that stay different from the snapshot. The API accepts a workload whose pods they reject.
func warnOfNewerLimits(steps []*Step) {
	if !slices.ContainsFunc(steps, (*Step).writesWorkload) {
		return
	}
	for _, s := range steps {
		if (s.Kind == kindQuota || s.Kind == kindLimitRange) && s.Action == Keep && (s.saved == nil || s.changes("spec")) {
			s.warn("its limits are newer than the restored workloads, and apply to their pods: %s", findRejectedPods)
		}
	}
}

// checkDisruptionBudget keeps a pod from getting a second budget, because the eviction API refuses such a pod.
func checkDisruptionBudget(p *planner, s *Step) {
	if !s.changes("spec", "selector") {
		return
	}
	own, pods := selectorOf(s.saved), slices.Concat(p.live.ofKind(kindPod), p.saved.ofKind(kindPod))
	for _, budget := range p.live.ofKind(kindBudget) {
		other := selectorOf(p.result(refOf(budget)))
		if budget.GetName() != s.Name && slices.ContainsFunc(pods, func(pod *object) bool {
			return own.Matches(labels.Set(pod.GetLabels())) && other.Matches(labels.Set(pod.GetLabels()))
		}) {
			s.cancel("it would share pods with %s, which blocks every drain of their nodes: delete that budget, and run the restore again", refOf(budget))
			return
		}
	}
}
