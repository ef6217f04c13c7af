package podsecurity

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	podsecurityv1 "k8s.io/pod-security-admission/admission/api/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

// Checker predicts the decisions of the admission plugin with the plugin's own checks. It ignores exempt users.
type Checker struct {
	evaluator            policy.Evaluator
	levels               map[string]api.LevelVersion // by namespace
	exemptRuntimeClasses []string
}

// NewChecker returns a Checker that admits every pod outside the given namespaces.
func NewChecker(config podsecurityv1.PodSecurityConfiguration, namespaces []*corev1.Namespace) (*Checker, error) {
	evaluator, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		return nil, fmt.Errorf("load the Pod Security checks: %w", err)
	}
	c := &Checker{evaluator: evaluator, levels: map[string]api.LevelVersion{}, exemptRuntimeClasses: config.Exemptions.RuntimeClasses}
	for _, ns := range namespaces {
		// An invalid level is parsed as restricted, and a missing or invalid version as the latest one.
		level, _ := api.ParseLevel(cmp.Or(ns.Labels[api.EnforceLevelLabel], config.Defaults.Enforce, string(api.LevelPrivileged)))
		version, _ := api.ParseVersion(cmp.Or(ns.Labels[api.EnforceVersionLabel], config.Defaults.EnforceVersion))
		if level != api.LevelPrivileged && !slices.Contains(config.Exemptions.Namespaces, ns.Name) {
			c.levels[ns.Name] = api.LevelVersion{Level: level, Version: version}
		}
	}
	return c, nil
}

// Rejection returns why a new pod would be rejected, or "".
func (c *Checker) Rejection(namespace string, meta *metav1.ObjectMeta, spec *corev1.PodSpec) string {
	level, applies := c.levels[namespace]
	if class := spec.RuntimeClassName; !applies || class != nil && slices.Contains(c.exemptRuntimeClasses, *class) {
		return ""
	}
	created := *spec
	created.EphemeralContainers = nil // The replacement of a pod does not have its debug containers.
	result := policy.AggregateCheckResults(c.evaluator.EvaluatePod(level, meta, &created))
	return result.ForbiddenReason()
}
