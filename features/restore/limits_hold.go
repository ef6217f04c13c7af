package restore

import (
	"context"
	"fmt"
	"strings"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	// limitsHoldPrefix and a namespace form the name of the policy, and of its binding, that keep a new namespace empty until
	// it has its quotas and LimitRanges. The API cannot create those together with the Namespace.
	limitsHoldPrefix = "tripod-restore-hold-"
	// limitsHoldProbe is the annotation of a Namespace that the policy rejects, which shows that it is in effect.
	limitsHoldProbe = "tripod.dev/restore-hold-probe"

	kindAdmissionPolicy, kindAdmissionBinding = "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"
)

// limitsHoldCondition admits the limits, the restore's dry runs, and what controllers put into every namespace.
const limitsHoldCondition = `request.resource.resource == "namespaces" ?
!("` + limitsHoldProbe + `" in object.metadata.?annotations.orValue({})) :
request.?dryRun.orValue(false) || request.resource.resource in ["resourcequotas", "limitranges"] ||
` + isControllerRequest

func limitsHold(namespace string) (*admissionv1.ValidatingAdmissionPolicy, *admissionv1.ValidatingAdmissionPolicyBinding) {
	name, version := metav1.ObjectMeta{Name: limitsHoldPrefix + namespace}, admissionv1.SchemeGroupVersion.String()
	creationsOf := func(group, resource string, scope admissionv1.ScopeType) admissionv1.NamedRuleWithOperations {
		return admissionv1.NamedRuleWithOperations{RuleWithOperations: admissionv1.RuleWithOperations{
			Operations: []admissionv1.OperationType{admissionv1.Create},
			Rule:       admissionv1.Rule{APIGroups: []string{group}, APIVersions: []string{"*"}, Resources: []string{resource}, Scope: &scope},
		}}
	}
	policy := &admissionv1.ValidatingAdmissionPolicy{TypeMeta: metav1.TypeMeta{APIVersion: version, Kind: kindAdmissionPolicy}, ObjectMeta: name}
	policy.Spec.MatchConstraints = &admissionv1.MatchResources{
		NamespaceSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"kubernetes.io/metadata.name": namespace}},
		ResourceRules: []admissionv1.NamedRuleWithOperations{
			creationsOf("*", "*", admissionv1.NamespacedScope), creationsOf("", "namespaces", admissionv1.ClusterScope),
		},
	}
	policy.Spec.Validations = []admissionv1.Validation{{
		Expression: limitsHoldCondition, Reason: new(metav1.StatusReasonForbidden),
		Message: "a restore has not yet written the limits of this namespace: if it has stopped, run it again, or give it up with " +
			"`kubectl delete validatingadmissionpolicy,validatingadmissionpolicybinding " + name.Name + "`",
	}}
	return policy, &admissionv1.ValidatingAdmissionPolicyBinding{
		TypeMeta: metav1.TypeMeta{APIVersion: version, Kind: kindAdmissionBinding}, ObjectMeta: name,
		Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{PolicyName: name.Name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny}},
	}
}

// needsLimitsHold reports whether the plan creates a Namespace that has limits.
func (p *Plan) needsLimitsHold() bool {
	return len(p.creations(kindNamespace)) > 0 && len(p.creations(kindQuota, kindLimitRange)) > 0
}

// beginLimitsHold precedes the creation of the Namespace. The hold outlasts a restore that fails or is killed.
func (c *Cluster) beginLimitsHold(ctx context.Context, plan *Plan) error {
	if !plan.isChecked || !plan.needsLimitsHold() {
		return nil
	}
	policy, binding := limitsHold(plan.Namespace)
	err := c.awaitController(ctx, func(ctx context.Context) (bool, error) {
		if err := c.ensure(ctx, policy); err != nil {
			return false, err
		}
		return true, c.ensure(ctx, binding)
	})
	if err != nil {
		return fmt.Errorf("create the admission policy %s: %w: run the command again", policy.Name, err)
	}
	return c.awaitLimitsHold(ctx, plan, true)
}

// endLimitsHold also ends the hold of an earlier run.
func (c *Cluster) endLimitsHold(ctx context.Context, plan *Plan) error {
	if !plan.isChecked {
		return nil
	}
	name, wasHeld := limitsHoldPrefix+plan.Namespace, false
	for _, kind := range []string{kindAdmissionBinding, kindAdmissionPolicy} {
		client, err := c.resource(admissionv1.SchemeGroupVersion.WithKind(kind), "")
		if err != nil {
			return err
		}
		err = c.awaitController(ctx, func(ctx context.Context) (bool, error) {
			return true, client.Delete(ctx, name, metav1.DeleteOptions{})
		})
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("delete %s %s: %w: run the command again", kind, name, err)
		}
		wasHeld = wasHeld || err == nil
	}
	if !wasHeld {
		return nil
	}
	return c.awaitLimitsHold(ctx, plan, false)
}

// endUnusedLimitsHold ends the hold if the Namespace could not be created. It would block a later one of that name.
func (c *Cluster) endUnusedLimitsHold(ctx context.Context, plan *Plan) error {
	if !plan.isChecked || !plan.needsLimitsHold() {
		return nil
	}
	_, err := c.core("namespaces", "").Get(ctx, plan.Namespace, metav1.GetOptions{})
	if !apierrors.IsNotFound(err) {
		return err
	}
	return c.endLimitsHold(ctx, plan)
}

// awaitLimitsHold waits until admission, which reads policies from a cache, has begun or ceased to apply the hold.
func (c *Cluster) awaitLimitsHold(ctx context.Context, plan *Plan, want bool) error {
	probe := &object{Object: map[string]any{"apiVersion": "v1", "kind": kindNamespace}}
	if created := plan.creations(kindNamespace); len(created) > 0 {
		probe = created[0].toCreate.DeepCopy() // Other policies may require its labels.
	}
	probe.SetName(plan.Namespace)
	if err := unstructured.SetNestedField(probe.Object, "true", "metadata", "annotations", limitsHoldProbe); err != nil {
		return err
	}
	err := c.awaitController(ctx, func(ctx context.Context) (bool, error) {
		_, err := c.core("namespaces", "").Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		switch {
		case isLimitsHoldError(err):
			return want, nil
		case err == nil, apierrors.IsAlreadyExists(err):
			return !want, nil
		case isDenial(err): // Another policy hides the answer. The steps report it, and wait for the end of the hold themselves.
			return true, nil
		}
		return false, err
	})
	if err != nil {
		return fmt.Errorf("wait for the admission policy %s: %w: run the command again", limitsHoldPrefix+plan.Namespace, err)
	}
	return nil
}

func isLimitsHoldError(err error) bool {
	return apierrors.IsForbidden(err) && strings.Contains(err.Error(), limitsHoldPrefix)
}
