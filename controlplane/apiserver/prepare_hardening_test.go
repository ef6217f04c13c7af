package apiserver_test

import (
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestPrepareHardening_DryRunFindsRejectingPolicy(t *testing.T) {
	c, ctx := start(t), testContext(t)
	bindings, admission := c.admin(t).RbacV1().ClusterRoleBindings(), c.admin(t).AdmissionregistrationV1()
	requireNoError(t, c.server.PrepareHardening(ctx, false))
	requireNoError(t, bindings.Delete(ctx, admincredential.Group, metav1.DeleteOptions{}))

	policy := metav1.ObjectMeta{Name: "no-new-admins"}
	rule := admissionv1.RuleWithOperations{
		Operations: []admissionv1.OperationType{admissionv1.Create},
		Rule:       admissionv1.Rule{APIGroups: []string{"*"}, APIVersions: []string{"*"}, Resources: []string{"clusterrolebindings"}},
	}
	_, err := admission.ValidatingAdmissionPolicies().Create(ctx, &admissionv1.ValidatingAdmissionPolicy{ObjectMeta: policy, Spec: admissionv1.ValidatingAdmissionPolicySpec{
		MatchConstraints: &admissionv1.MatchResources{ResourceRules: []admissionv1.NamedRuleWithOperations{{RuleWithOperations: rule}}},
		Validations:      []admissionv1.Validation{{Expression: "object.roleRef.name != 'cluster-admin'"}},
	}}, metav1.CreateOptions{})
	requireNoError(t, err)
	_, err = admission.ValidatingAdmissionPolicyBindings().Create(ctx, &admissionv1.ValidatingAdmissionPolicyBinding{ObjectMeta: policy, Spec: admissionv1.ValidatingAdmissionPolicyBindingSpec{
		PolicyName: policy.Name, ValidationActions: []admissionv1.ValidationAction{admissionv1.Deny},
	}}, metav1.CreateOptions{})
	requireNoError(t, err)
	poll.Until(t, within, "the dry run names the policy", func() bool {
		err := c.server.PrepareHardening(ctx, true)
		return err != nil && strings.Contains(err.Error(), policy.Name)
	})

	requireNoError(t, admission.ValidatingAdmissionPolicyBindings().Delete(ctx, policy.Name, metav1.DeleteOptions{}))
	requireNoError(t, admission.ValidatingAdmissionPolicies().Delete(ctx, policy.Name, metav1.DeleteOptions{}))
	poll.UntilNoError(t, within, "the dry run passes", func() error { return c.server.PrepareHardening(ctx, true) })
	if _, err := bindings.Get(ctx, admincredential.Group, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the binding after a dry run: got %v, want NotFound", err)
	}
	requireNoError(t, c.server.PrepareHardening(ctx, false))
}
