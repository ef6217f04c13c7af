package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	podsecurity "k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"

	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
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

// planAdmission lets the saved objects skip the restrictions that the restore writes, because they may be older than those.
// A restriction that exists and stays is obeyed: the objects that it would reject are left out. The steps must be sorted.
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

// restoresSpec reports whether this restore, or an interrupted one, gives an object its saved spec.
func (p *planner) restoresSpec(ref Ref) bool {
	saved, live := p.saved.objects[ref], p.live.objects[ref]
	if saved == nil || !p.options.selects(ref) {
		return false
	}
	if live != nil && !(&Step{saved: saved, live: live}).changes("spec") {
		return isUnfinished(live)
	}
	return p.steps[ref] != nil && p.steps[ref].writes()
}

// resultsOfKind returns the objects of a kind as they will be after the restore.
func (p *planner) resultsOfKind(kind string) (found []*object) {
	for _, o := range slices.Concat(p.live.ofKind(kind), p.saved.ofKind(kind)) {
		if result := p.result(refOf(o)); result != nil && !slices.Contains(found, result) {
			found = append(found, result)
		}
	}
	return found
}

// planLimitRanges returns the pods and PVCs to create, as the LimitRanges that stay admit them.
func (c *Cluster) planLimitRanges(plan *Plan) (admitted map[*Step]*object, err error) {
	all := plan.planner.resultsOfKind(kindLimitRange)
	staying := slices.DeleteFunc(slices.Clone(all), func(o *object) bool { return plan.planner.restoresSpec(refOf(o)) })
	admitted = map[*Step]*object{}
	for _, s := range plan.creations(kindPod, kindClaim) {
		o, rejection := c.Admission.ApplyLimitRanges(staying, s.toCreate)
		if rejection != nil {
			if err := s.reject(rejection.Error(), "change the LimitRange"); err != nil {
				return nil, err
			}
			continue
		}
		if admitted[s] = o; len(changedFields(o, s.toCreate)) > 0 {
			s.warn("a LimitRange gives it default resources that it did not have: check that they are enough")
			s.toCreate = o // The plugin does not add them if it is skipped.
		}
		if len(staying) < len(all) {
			s.skips = append(s.skips, admissionskip.LimitRanger)
		}
	}
	return admitted, nil
}

// planPodSecurity lets pods skip a level that the restore sets, because they were admitted before it. In a Namespace that
// the restore does not create, they must satisfy its saved or its current level.
func (p *Plan) planPodSecurity() error {
	ref := Ref{kindNamespace, p.Namespace}
	namespace, live := p.planner.result(ref), p.planner.live.objects[ref]
	if namespace == nil {
		return nil
	}
	labels := namespace.GetLabels()
	isWritten := p.writesNamespace()
	isCreated := live == nil || !isWritten && isUnfinished(live) && !p.planner.namespaceSurvived() && p.planner.options.selects(ref)
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return fmt.Errorf("load the Pod Security checks: %w", err)
	}
	for _, s := range p.creations(kindPod) {
		pod := &corev1.Pod{}
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(s.toCreate.Object, pod); err != nil {
			return fmt.Errorf("decode %q: %w", s.Ref, err)
		}
		admits := func(labels map[string]string) bool {
			levels, _ := podsecurity.PolicyToEvaluate(labels, podsecurity.Policy{
				Enforce: podsecurity.LevelVersion{Level: podsecurity.LevelBaseline, Version: podsecurity.LatestVersion()},
			})
			return policy.AggregateCheckResults(evaluator.EvaluatePod(levels.Enforce, &pod.ObjectMeta, &pod.Spec)).Allowed
		}
		switch {
		case admits(labels):
			s.needsNamespaceWrite = isWritten && labels[enforceLabel] != ""
		case isCreated, admits(live.GetLabels()):
			s.skips = append(s.skips, admissionskip.PodSecurity)
			s.warn("it violates the namespace's Pod Security level %s, which is enforced for all other pods", cmp.Or(labels[enforceLabel], "baseline"))
		case labels[enforceLabel] == "": // The operator may have set another default, which only a dry run shows.
		default:
			s.cancel("it violates the namespace's Pod Security level %s: lower that level, and restore the pod with --include", labels[enforceLabel])
		}
	}
	return nil
}

func (p *Plan) writesNamespace() bool {
	return slices.ContainsFunc(p.Steps, func(s *Step) bool { return s.Kind == kindNamespace && s.writes() })
}

// awaitsPodSecurityLevel reports whether admission has rejected a pod because its cache lacks the Namespace's new labels.
func (s *Step) awaitsPodSecurityLevel(err error) bool {
	return s.needsNamespaceWrite && err != nil && strings.Contains(err.Error(), "violates PodSecurity")
}
