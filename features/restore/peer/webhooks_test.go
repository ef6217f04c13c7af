package peer_test

import (
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/restore"
)

// savedWithWebhook saves and deletes a namespace whose Deployment "b" serves a webhook for all its objects. The pods never
// become ready, because there is no node.
func (c *cluster) savedWithWebhook(t *testing.T) (name string, snapshot *restore.State, configuration *object) {
	name, snapshot, _ = c.savedNamespace(t, deployment("a"), deployment("b"), `{apiVersion: v1, kind: Secret, metadata: {name: tls}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: hook}, spec: {selector: {app: b}, ports: [{port: 443}]}}`)
	configuration = c.createForTest(t, "", fmt.Sprintf(`{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration,
		metadata: {name: hook}, webhooks: [{name: hook.example.com, sideEffects: None, admissionReviewVersions: [v1],
		clientConfig: {service: {namespace: %s, name: hook}}, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[1]s}},
		rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"]}]}]}`, name))
	c.awaitBlocked(t, name, "{apiVersion: v1, kind: Namespace, metadata: {name: "+name+"}}")
	return name, snapshot, configuration
}

func (c *cluster) awaitBlocked(t *testing.T, namespace, source string) {
	t.Helper()
	await(t, "the webhook blocks the namespace", func() error {
		o := parse(t, namespace, source)
		_, err := c.resource(t, o.GetKind(), namespace).Create(t.Context(), o, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		if err == nil || !strings.Contains(err.Error(), "failed calling webhook") {
			return errors.Join(errors.New("it was not called"), err)
		}
		return nil
	})
}

const laterConfigMap = "{apiVersion: v1, kind: ConfigMap, metadata: {name: later}}"

func TestRestore_PassesTheNamespacesOwnWebhook(t *testing.T) {
	c := sharedCluster(t)
	c.grant(t, "", "edit", "{kind: User, name: tenant}")
	name, snapshot, configuration := c.savedWithWebhook(t)
	api, plan, err := c.plan(t, snapshot, restore.Options{})
	must(t, err)
	api.RetryFor = restore.ExemptionLifetime * 3 / 2 // Only renewals keep the exemption for the second Deployment.
	var order []string
	must(t, api.Apply(t.Context(), plan, func(step *restore.Step, _ bool) {
		if t.Logf("%s: %s", step.Ref, step.Error); step.Kind != "Deployment.apps" || !step.Done {
			return
		}
		order = append(order, step.Name)
		await(t, "the Deployment has pods", func() error {
			if got := len(c.read(t, name).ofKind("Pod")); got < 3*len(order) {
				return fmt.Errorf("got %d pods", got)
			}
			return nil
		})
		c.as(t, "tenant", "").awaitBlocked(t, name, laterConfigMap)
	}))
	if got := fmt.Sprint(order); got != "[b a]" || plan.Warnings() != 1 {
		t.Errorf("got the Deployments %s and %d warnings, want the webhook's first, and a warning that it is not ready", got, plan.Warnings())
	}
	if got := field(c.get(t, "", refOf(configuration)), "webhooks"); !reflect.DeepEqual(got, field(configuration, "webhooks")) {
		t.Errorf("got the webhooks %v, want them as they were", got)
	}
	c.awaitBlocked(t, name, laterConfigMap)
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// To the cluster, a restore that has lost the API is like one that was killed.
func TestRestore_ExemptionExpiresWhenTheRestoreIsGone(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, configuration := c.savedWithWebhook(t)
	var isCutOff atomic.Bool
	fragile := *c
	fragile.config = rest.CopyConfig(c.config)
	fragile.config.Wrap(func(next http.RoundTripper) http.RoundTripper {
		return roundTripper(func(r *http.Request) (*http.Response, error) {
			if isCutOff.Load() {
				return nil, errors.New("the API is lost")
			}
			return next.RoundTrip(r)
		})
	})
	api, plan, err := fragile.plan(t, snapshot, restore.Options{})
	must(t, err)
	err = api.Apply(t.Context(), plan, func(step *restore.Step, _ bool) {
		if step.Kind == "ServiceAccount" && step.Done {
			isCutOff.Store(true)
			api.RetryFor = time.Second
		}
	})
	if err == nil || !strings.Contains(err.Error(), "expires by itself") {
		t.Fatalf("got %v, want an error about the exemption", err)
	}
	c.awaitBlocked(t, name, laterConfigMap)
	if got := field(c.get(t, "", refOf(configuration)), "webhooks"); !reflect.DeepEqual(got, field(configuration, "webhooks")) {
		t.Errorf("got the webhooks %v, want them as they were", got)
	}
}
