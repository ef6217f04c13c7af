package apiserver_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestEnsureBootstrap_UnhardenedServerStartsDespiteFailingWebhook(t *testing.T) {
	const rejected, accepted, webhook = "tripod:node-security", "tripod:kubelet-client-extra", "unreachable.example.com"
	c, ctx := start(t), testContext(t)
	roles, webhooks := c.admin(t).RbacV1().ClusterRoles(), c.admin(t).AdmissionregistrationV1().ValidatingWebhookConfigurations()
	getRole := func(name string) error {
		_, err := roles.Get(ctx, name, metav1.GetOptions{})
		return err
	}
	_, err := webhooks.Create(ctx, &admissionv1.ValidatingWebhookConfiguration{ObjectMeta: metav1.ObjectMeta{Name: webhook}, Webhooks: []admissionv1.ValidatingWebhook{{
		Name: webhook, AdmissionReviewVersions: []string{"v1"}, SideEffects: new(admissionv1.SideEffectClassNone), FailurePolicy: new(admissionv1.Fail),
		ClientConfig:    admissionv1.WebhookClientConfig{Service: &admissionv1.ServiceReference{Namespace: "default", Name: "missing"}},
		MatchConditions: []admissionv1.MatchCondition{{Name: "name", Expression: fmt.Sprintf("request.name == %q", rejected)}},
		Rules: []admissionv1.RuleWithOperations{{
			Operations: []admissionv1.OperationType{admissionv1.Create},
			Rule:       admissionv1.Rule{APIGroups: []string{"*"}, APIVersions: []string{"*"}, Resources: []string{"clusterroles"}},
		}},
	}}}, metav1.CreateOptions{})
	requireNoError(t, err)
	t.Cleanup(func() { _ = webhooks.Delete(context.Background(), webhook, metav1.DeleteOptions{}) }) // It is gone unless the test failed.
	requireNoError(t, roles.Delete(ctx, rejected, metav1.DeleteOptions{}))
	requireNoError(t, roles.Delete(ctx, accepted, metav1.DeleteOptions{}))
	poll.Until(t, within, "the preflight check of hardening names the webhook", func() bool {
		err := c.server.PrepareHardening(ctx, true)
		return err != nil && strings.Contains(err.Error(), webhook)
	})

	requireNoError(t, apiserver.EnsureBootstrap(genericapiserver.PostStartHookContext{Context: ctx, LoopbackClientConfig: c.server.LoopbackConfig()}, false))
	poll.UntilNoError(t, within, "the role after the rejected one is created", func() error { return getRole(accepted) })
	if err := getRole(rejected); !apierrors.IsNotFound(err) {
		t.Errorf("the rejected role: got %v, want NotFound", err)
	}

	requireNoError(t, webhooks.Delete(ctx, webhook, metav1.DeleteOptions{}))
	poll.UntilNoError(t, within, "the rejected role is created without a restart", func() error { return getRole(rejected) })
}

func TestStartHooks_KeepUpstreamsNames(t *testing.T) {
	if missing := start(t).server.MissingStartHooks(); len(missing) > 0 {
		t.Errorf("the server has no hooks %q: update startHookWrappers", missing)
	}
}
