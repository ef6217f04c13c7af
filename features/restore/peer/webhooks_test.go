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
		await(t, "the webhook has its pods, and blocks those of the other Deployment", func() error {
			got := c.read(t, name)
			if pods := len(got.ofKind("Pod")); pods != 3 {
				return fmt.Errorf("got %d pods", pods)
			}
			conditions := fmt.Sprint(field(got[step.Ref], "status", "conditions"))
			if step.Name == "a" && !strings.Contains(conditions, "failed calling webhook") {
				return fmt.Errorf("got the conditions %s", conditions)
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

func TestRestore_ExemptWebhookStillChecksThePodsOfOtherWorkloads(t *testing.T) {
	c := sharedCluster(t)
	statefulSet := func(name string) string {
		return fmt.Sprintf(`{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: %s}, spec: {selector: {matchLabels: {app: %[1]s}},
			template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: web}]}}, volumeClaimTemplates: [{
			metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]}}`, name)
	}
	name, snapshot, _ := c.savedWithWebhook(t)
	api, plan, err := c.plan(t, snapshot, restore.Options{})
	must(t, err)
	api.RetryFor = 10 * time.Second
	must(t, api.Apply(t.Context(), plan, func(step *restore.Step, _ bool) {
		if step.Ref != (ref{Kind: "Deployment.apps", Name: "b"}) || !step.Done {
			return
		}
		must(t, c.create(t, parse(t, name, statefulSet("db"))))
		must(t, c.create(t, parse(t, name, `{apiVersion: v1, kind: ReplicationController, metadata: {name: web}, spec: {
			template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: web}]}}}}`)))
		await(t, "the webhook has blocked the controllers", func() error {
			events, err := c.resource(t, "Event", name).List(t.Context(), metav1.ListOptions{FieldSelector: "reason=FailedCreate"})
			if err != nil {
				return err
			}
			if text := fmt.Sprint(events.Items); !strings.Contains(text, "data-db-0") || !strings.Contains(text, "ReplicationController") {
				return fmt.Errorf("got the events %s", text)
			}
			return nil
		})
	}))
	got := c.read(t, name)
	if pods, claims := len(got.ofKind("Pod")), len(got.ofKind("PersistentVolumeClaim")); pods > 3 || claims > 0 {
		t.Errorf("got %d pods and %d PVCs, want only the webhook's 3 pods", pods, claims)
	}
}
