package restore

import (
	"context"
	"slices"

	"k8s.io/apimachinery/pkg/runtime/schema"
)

// generatedResources are those whose objects controllers create for a workload.
var generatedResources = []string{"*", "*/*", "pods", "replicasets", "jobs", "persistentvolumeclaims"}

// planPolicyParameters orders the saved objects that configure a cluster's admission policy for this namespace.
func (c *Cluster) planPolicyParameters(ctx context.Context, plan *Plan) error {
	for _, kind := range []string{"ValidatingAdmissionPolicy", "MutatingAdmissionPolicy"} {
		policies, err := c.listAdmissionObjects(ctx, kind)
		if err != nil {
			return err
		}
		bindings, err := c.listAdmissionObjects(ctx, kind+"Binding")
		if err != nil {
			return err
		}
		for _, binding := range bindings {
			i := slices.IndexFunc(policies, func(policy *object) bool { return policy.GetName() == text(binding, "spec", "policyName") })
			for _, s := range plan.Steps {
				if i >= 0 && s.writes() && isParameter(s.saved, policies[i], binding) {
					s.movedTo = new(parameterPhase(s, policies[i], binding))
				}
			}
		}
	}
	if slices.ContainsFunc(plan.Steps, func(s *Step) bool { return s.phase() == phasePolicies }) {
		for _, s := range plan.creations(kindRoleBinding) { // Their subjects must not get in before the policies.
			if s.movedTo == nil {
				s.movedTo = new(phaseWebhooks)
			}
		}
	}
	return nil
}

func isParameter(o, policy, binding *object) bool {
	kind := schema.FromAPIVersionAndKind(text(policy, "spec", "paramKind", "apiVersion"), text(policy, "spec", "paramKind", "kind"))
	if namespace := text(binding, "spec", "paramRef", "namespace"); namespace != "" && namespace != o.GetNamespace() {
		return false
	}
	if kind.GroupKind() != o.GroupVersionKind().GroupKind() || o.GetNamespace() == "" {
		return false
	}
	if selector := section(binding, "spec", "paramRef", "selector"); selector != nil {
		return anySelectorMatches([]map[string]any{selector}, o)
	}
	return text(binding, "spec", "paramRef", "name") == o.GetName()
}

// parameterPhase puts a parameter first if the policy rejects objects without it. Otherwise it goes between the saved
// objects that it could reject and the workloads. The earliest phase for any of its policies counts.
func parameterPhase(s *Step, policy, binding *object) phase {
	result := s.phase()
	restrictsGenerated := slices.ContainsFunc(items(policy, "spec", "matchConstraints", "resourceRules"), func(rule map[string]any) bool {
		return slices.ContainsFunc(texts(&object{Object: rule}, "resources"), func(r string) bool { return slices.Contains(generatedResources, r) })
	})
	switch {
	case text(binding, "spec", "paramRef", "parameterNotFoundAction") != "Allow":
		return min(result, phaseLimits)
	case result <= phaseData: // Workloads depend on it.
		return result
	case restrictsGenerated:
		return phasePolicies
	case s.movedTo == nil && s.Action == Create:
		return phaseFinalPolicies
	}
	return result
}
