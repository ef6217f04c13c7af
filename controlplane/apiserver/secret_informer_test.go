package apiserver_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	registrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestSecretInformer_HoldsOnlyTokens(t *testing.T) {
	c := start(t)
	maps(t, c, "cached-secrets", 0)
	token, other := []byte("a token"), []byte("other data")
	for name, want := range map[string]struct {
		kind           corev1.SecretType
		stored, cached map[string][]byte
	}{
		"release":   {kind: "helm.sh/release.v1", stored: map[string][]byte{"release": other}},
		"legacy":    {kind: corev1.SecretTypeOpaque, stored: map[string][]byte{"token": token, "ca.crt": other}, cached: map[string][]byte{"token": token}},
		"bootstrap": {kind: corev1.SecretTypeBootstrapToken, stored: map[string][]byte{"token-id": other}, cached: map[string][]byte{"token-id": other}},
	} {
		secrets := c.admin(t).CoreV1().Secrets("cached-secrets")
		_, err := secrets.Create(t.Context(), &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Type: want.kind, Data: want.stored}, metav1.CreateOptions{})
		requireNoError(t, err)
		var cached *corev1.Secret
		poll.UntilNoError(t, within, "the informer has the Secret", func() (err error) {
			cached, err = c.server.Informers().Core().V1().Secrets().Lister().Secrets("cached-secrets").Get(name)
			return err
		})
		served, err := secrets.List(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=" + name})
		requireNoError(t, err)
		if !reflect.DeepEqual(cached.Data, want.cached) || !reflect.DeepEqual(served.Items[0].Data, want.stored) {
			t.Errorf("%s: got %q in the informer and %q from the API, want %q and %q", name, cached.Data, served.Items[0].Data, want.cached, want.stored)
		}
	}
}

func TestPolicyParameters_SecretsHaveTheirData(t *testing.T) {
	const name = "secret-parameters"
	c, ctx := start(t), testContext(t)
	maps(t, c, name, 0)
	core, policies := c.admin(t).CoreV1(), c.admin(t).AdmissionregistrationV1()
	_, err := core.Secrets(name).Create(ctx, &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string][]byte{"key": []byte("abc")}}, metav1.CreateOptions{})
	requireNoError(t, err)
	_, err = policies.ValidatingAdmissionPolicies().Create(ctx, parsed[registrationv1.ValidatingAdmissionPolicy](t, `{metadata: {name: `+name+`}, spec: {
		paramKind: {apiVersion: v1, kind: Secret},
		matchConstraints: {objectSelector: {matchLabels: {test: `+name+`}},
			resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]},
		validations: [{expression: "false", messageExpression: "'the key is ' + params.data.key"}]}}`), metav1.CreateOptions{})
	requireNoError(t, err)
	defer func() {
		requireNoError(t, policies.ValidatingAdmissionPolicies().Delete(ctx, name, metav1.DeleteOptions{}))
	}()
	_, err = policies.ValidatingAdmissionPolicyBindings().Create(ctx, parsed[registrationv1.ValidatingAdmissionPolicyBinding](t, `{metadata: {name: `+name+`}, spec: {
		policyName: `+name+`, validationActions: [Deny], paramRef: {name: `+name+`, namespace: `+name+`, parameterNotFoundAction: Deny}}}`), metav1.CreateOptions{})
	requireNoError(t, err)
	defer func() {
		requireNoError(t, policies.ValidatingAdmissionPolicyBindings().Delete(ctx, name, metav1.DeleteOptions{}))
	}()
	poll.UntilNoError(t, within, "the policy reads the Secret", func() error {
		probe := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "probe", Labels: map[string]string{"test": name}}}
		_, err := core.ConfigMaps(name).Create(ctx, probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "the key is YWJj") {
			return fmt.Errorf("got %v, want a denial with the Secret's data", err)
		}
		return nil
	})
}
