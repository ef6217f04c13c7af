package podsecurity

import (
	"fmt"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	podsecurityv1 "k8s.io/pod-security-admission/admission/api/v1"
	"k8s.io/pod-security-admission/api"
	"k8s.io/pod-security-admission/policy"
)

var evaluator = sync.OnceValue(func() policy.Evaluator {
	e, err := policy.NewEvaluator(policy.DefaultChecks(), nil)
	if err != nil {
		panic(fmt.Errorf("load the built-in Pod Security checks: %w", err))
	}
	return e
})

// Checker predicts the decisions of the admission plugin with the plugin's own checks. It ignores exempt users.
type Checker struct {
	levels               map[string]api.LevelVersion // by namespace
	exemptRuntimeClasses []string
}

// NewChecker returns a Checker that admits every pod outside the given namespaces.
func NewChecker(config podsecurityv1.PodSecurityConfiguration, namespaces []*corev1.Namespace) *Checker {
	c := &Checker{levels: map[string]api.LevelVersion{}, exemptRuntimeClasses: config.Exemptions.RuntimeClasses}
	for _, ns := range namespaces {
		if level := Enforced(config, ns.Labels); level.Level != api.LevelPrivileged && !slices.Contains(config.Exemptions.Namespaces, ns.Name) {
			c.levels[ns.Name] = level
		}
	}
	return c
}

// Rejection returns why a new pod would be rejected, or "".
func (c *Checker) Rejection(namespace string, meta *metav1.ObjectMeta, spec *corev1.PodSpec) string {
	level, applies := c.levels[namespace]
	if class := spec.RuntimeClassName; !applies || class != nil && slices.Contains(c.exemptRuntimeClasses, *class) {
		return ""
	}
	return violation(level, meta, spec)
}

// BaselineViolation returns why the baseline level rejects a new pod, or "".
func BaselineViolation(meta *metav1.ObjectMeta, spec *corev1.PodSpec) string {
	return violation(api.LevelVersion{Level: api.LevelBaseline, Version: api.LatestVersion()}, meta, spec)
}

func violation(level api.LevelVersion, meta *metav1.ObjectMeta, spec *corev1.PodSpec) string {
	created := *spec
	created.EphemeralContainers = nil // The replacement of a pod does not have its debug containers.
	result := policy.AggregateCheckResults(evaluator().EvaluatePod(level, meta, &created))
	return result.ForbiddenReason()
}

// templatePaths has the path to the pod in each built-in kind that is a pod or creates pods.
var templatePaths = map[string][]string{
	"Pod":                   {},
	"ReplicationController": {"spec", "template"},
	"DaemonSet.apps":        {"spec", "template"},
	"Deployment.apps":       {"spec", "template"},
	"ReplicaSet.apps":       {"spec", "template"},
	"StatefulSet.apps":      {"spec", "template"},
	"Job.batch":             {"spec", "template"},
	"CronJob.batch":         {"spec", "jobTemplate", "spec", "template"},
}

// TemplateOf returns the pod that a built-in object is or creates. It returns nil for other kinds, and for an object that
// is too malformed for the API to accept.
func TemplateOf(o *unstructured.Unstructured) *corev1.PodTemplateSpec {
	path, isWorkload := templatePaths[o.GroupVersionKind().GroupKind().String()]
	if !isWorkload {
		return nil
	}
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	fields, isMap := value.(map[string]any)
	template := &corev1.PodTemplateSpec{}
	if !isMap || runtime.DefaultUnstructuredConverter.FromUnstructured(fields, template) != nil {
		return nil
	}
	return template
}

// ManifestViolation is BaselineViolation for the pod that an object is or creates.
func ManifestViolation(o *unstructured.Unstructured) string {
	template := TemplateOf(o)
	if template == nil {
		return ""
	}
	return BaselineViolation(&template.ObjectMeta, &template.Spec)
}
