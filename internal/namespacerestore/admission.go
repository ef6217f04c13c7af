package namespacerestore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	podsecurity "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// Admission runs the code of the API server's admission plugins on objects that are not stored.
type Admission interface {
	// ApplyLimitRanges returns a pod or a PVC with the defaults of the LimitRanges, or their reason to reject it.
	ApplyLimitRanges(limits []*object, o *object) (*object, error)
	// QuotaUsage returns what an object of a resource uses of the quota.
	QuotaUsage(quota *corev1.ResourceQuota, resource schema.GroupResource, o *object) (corev1.ResourceList, error)
	// CheckQuotaConstraints fails if a pod does not state an amount that the quota limits.
	CheckQuotaConstraints(quota *corev1.ResourceQuota, pod *object) error
}

// planAdmission arranges that the restrictions which the restore writes let the saved objects in. A restriction that
// exists and stays is obeyed: the objects that it would reject are left out. The steps must be sorted.
func (c *Cluster) planAdmission(plan *Plan) error {
	if err := plan.planPodSecurity(); err != nil {
		return err
	}
	if c.Admission == nil {
		return nil
	}
	admitted, err := c.planLimitRanges(plan)
	if err != nil {
		return err
	}
	return c.planQuotas(plan, admitted)
}

// reject leaves out an object that admission would reject. It fails for an object that workloads depend on.
func (s *Step) reject(reason, remedy string) error {
	if s.phase() <= phaseData {
		return fmt.Errorf("nothing was changed, because %q would be rejected: %s: %s, or leave it out with --exclude", s.Ref, reason, remedy)
	}
	s.cancel("it would be rejected: %s: %s, and run the restore again", reason, remedy)
	return nil
}

func (p *Plan) creations(kinds ...string) []*Step {
	return slices.DeleteFunc(slices.Clone(p.Steps), func(s *Step) bool { return s.Action != Create || !slices.Contains(kinds, s.Kind) })
}

// planLimitRanges returns the pods and PVCs to create, as the LimitRanges at that time admit them. Changed LimitRanges
// are reverted first if that lets more of them in unchanged.
func (c *Cluster) planLimitRanges(plan *Plan) (admitted map[*Step]*object, err error) {
	current, steps := plan.planner.live.ofKind(kindLimitRange), plan.creations(kindPod, kindClaim)
	var reverted []*object
	for _, limits := range current {
		reverted = append(reverted, plan.planner.result(refOf(limits)))
	}
	obstacles := func(limits []*object) (n int) {
		for _, s := range steps {
			if o, err := c.Admission.ApplyLimitRanges(limits, s.toCreate); err != nil {
				n += len(steps)
			} else if len(changedFields(o, s.toCreate)) > 0 {
				n++
			}
		}
		return n
	}
	if obstacles(reverted) < obstacles(current) {
		current = reverted
		for _, s := range plan.Steps {
			if s.Kind == kindLimitRange && s.Action == Revert {
				s.movedTo = new(phaseNamespace)
			}
		}
	}
	admitted = map[*Step]*object{}
	for _, s := range steps {
		o, rejection := c.Admission.ApplyLimitRanges(current, s.toCreate)
		if rejection != nil {
			if err := s.reject(rejection.Error(), "change the LimitRange"); err != nil {
				return nil, err
			}
			continue
		}
		if admitted[s] = o; len(changedFields(o, s.toCreate)) > 0 {
			s.warn("a LimitRange gives it default resources that it did not have: check that they are enough")
		}
	}
	return admitted, nil
}

// planPodSecurity lowers the Namespace's level while pods are created that were admitted before it was set. The level of
// a Namespace that was not deleted is never lowered below both its current and its saved value, because it has users.
func (p *Plan) planPodSecurity() error {
	ref := Ref{kindNamespace, p.Namespace}
	namespace, step := p.planner.result(ref), p.step(ref)
	if namespace == nil {
		return nil
	}
	labels := namespace.GetLabels()
	var alternatives []map[string]string
	isNewStep := step == nil && isUnfinished(namespace) && !p.planner.namespaceSurvived() && p.planner.options.selects(ref)
	if isNewStep { // An interrupted restore has set the level.
		step = &Step{Ref: ref, Action: Revert, saved: p.planner.saved.objects[ref], live: namespace}
	}
	switch {
	case step == nil:
	case step.Action == Revert && !isNewStep:
		alternatives = append(alternatives, withEnforceLabels(labels, step.live.GetLabels()))
	case step.writes():
		for _, level := range []podsecurity.Level{podsecurity.LevelBaseline, podsecurity.LevelPrivileged} {
			alternatives = append(alternatives, withEnforceLabels(labels, map[string]string{enforceLabel: string(level)}))
		}
	}
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return fmt.Errorf("load the Pod Security checks: %w", err)
	}
	needed := -1
	for _, s := range p.creations(kindPod) {
		pod := &corev1.Pod{}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(s.toCreate.Object, pod); err != nil {
			return fmt.Errorf("decode %q: %w", s.Ref, err)
		}
		admits := func(labels map[string]string) bool {
			// Without labels, the cluster's default applies, which only a dry run shows.
			levels, _ := podsecurity.PolicyToEvaluate(labels, podsecurity.Policy{
				Enforce: podsecurity.LevelVersion{Level: podsecurity.LevelPrivileged, Version: podsecurity.LatestVersion()},
			})
			return policy.AggregateCheckResults(evaluator.EvaluatePod(levels.Enforce, &pod.ObjectMeta, &pod.Spec)).Allowed
		}
		if admits(labels) {
			s.needsNamespaceWrite = len(alternatives) > 0 && labels[enforceLabel] != "" && !isNewStep
			continue
		}
		i := slices.IndexFunc(alternatives, admits)
		if i < 0 {
			s.cancel("it violates the namespace's Pod Security level %s: lower that level, and restore the pod with --include", labels[enforceLabel])
			continue
		}
		needed, s.needsNamespaceWrite = max(needed, i), true
		s.warn("it violates the namespace's Pod Security level %s, which is enforced once it has been created", labels[enforceLabel])
	}
	if needed >= 0 {
		lowered := step.saved.DeepCopy()
		lowered.SetLabels(alternatives[needed])
		step.interim = []interimWrite{{phaseBeforePods, lowered}, {phaseLimits, step.saved}}
		if isNewStep {
			p.Steps = append(p.Steps, step)
		}
		for _, s := range p.creations(kindRoleBinding) { // Their subjects could create privileged pods while the level is lower.
			s.movedTo = new(max(s.phase(), phaseWebhooks))
		}
	}
	return nil
}

// awaitsPodSecurityLevel reports whether admission has rejected a pod because its cache lacks the Namespace's new labels.
func (s *Step) awaitsPodSecurityLevel(err error) bool {
	return s.needsNamespaceWrite && err != nil && strings.Contains(err.Error(), "violates PodSecurity")
}

// withEnforceLabels returns a copy of labels with the enforced Pod Security level and version of from.
func withEnforceLabels(labels, from map[string]string) map[string]string {
	result := map[string]string{}
	maps.Copy(result, labels)
	maps.DeleteFunc(result, func(key, _ string) bool { return strings.HasPrefix(key, enforceLabel) })
	for key, value := range from {
		if strings.HasPrefix(key, enforceLabel) {
			result[key] = value
		}
	}
	return result
}
