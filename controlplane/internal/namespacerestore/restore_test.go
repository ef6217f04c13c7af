package namespacerestore_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/namespacerestore"
)

const background = metav1.DeletePropagationBackground

// savedNamespace creates a namespace with the objects, takes a snapshot, and deletes the namespace.
func (c *cluster) savedNamespace(t *testing.T, sources ...string) (name string, snapshot *namespacerestore.State, saved contents) {
	self := ref{Kind: "Namespace", Name: c.newNamespaceName()}
	must(t, c.create(t, parse(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+self.Name+"}}")))
	t.Cleanup(func() { c.delete(t, "", self, background) })
	c.settle(t, self.Name)
	for _, source := range sources {
		must(t, c.create(t, parse(t, self.Name, source)))
	}
	saved, snapshot = c.settle(t, self.Name), c.save(t, self.Name)
	c.delete(t, "", self, background)
	c.awaitGone(t, "", self)
	return self.Name, snapshot, saved
}

func (c *cluster) createForTest(t *testing.T, namespace, source string) *object {
	o := parse(t, namespace, source)
	must(t, c.create(t, o))
	t.Cleanup(func() { c.delete(t, namespace, refOf(o), background) })
	return c.get(t, namespace, refOf(o))
}

func (c *cluster) restore(t *testing.T, snapshot *namespacerestore.State) {
	t.Helper()
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	must(t, api.Apply(t.Context(), plan, func(*namespacerestore.Step, bool) {}))
}

func deployment(name string) string {
	return fmt.Sprintf(`{apiVersion: apps/v1, kind: Deployment, metadata: {name: %s}, spec: {replicas: 3, selector: {matchLabels: {app: %[1]s}},
		template: {metadata: {labels: {app: %[1]s}}, spec: {containers: [{name: c, image: web}]}}}}`, name)
}

func TestRestore_QuotaHoldsPodsButNoSavedObject(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, deployment("a"), deployment("b"), deployment("c"),
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: "2", count/deployments.apps: "1"}}}`)
	c.restore(t, snapshot)
	got := c.settle(t, name)
	limit := field(got[ref{Kind: "ResourceQuota", Name: "q"}], "spec", "hard", "count/deployments.apps")
	if pods, deployments := len(got.ofKind("Pod")), len(got.ofKind("Deployment.apps")); pods > 2 || deployments != 3 || limit != "1" {
		t.Errorf("got %d pods, %d Deployments and their limit %v, want at most 2, 3 and 1", pods, deployments, limit)
	}
}

func TestRestore_ServiceKeepsWhatIsStillFree(t *testing.T) {
	c := sharedCluster(t)
	for taken := range 2 {
		name, snapshot, saved := c.savedNamespace(t, fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: dns}, spec: {
			type: NodePort, ipFamilyPolicy: RequireDualStack,
			ports: [{name: t, port: 53, nodePort: %d}, {name: u, port: 53, protocol: UDP, nodePort: %[1]d}]}}`, 30054+taken))
		service := ref{Kind: "Service", Name: "dns"}
		was, lost, kept := flatten(saved[service]), fmt.Sprintf("spec.clusterIPs[%d]", taken), fmt.Sprintf("spec.clusterIPs[%d]", 1-taken)
		c.createForTest(t, "other", fmt.Sprintf(`{apiVersion: v1, kind: Service, metadata: {name: %s},
			spec: {type: NodePort, clusterIP: "%s", ports: [{port: 80, nodePort: %d}]}}`, name, was[lost], 30054+taken))
		c.restore(t, snapshot)
		got := flatten(c.get(t, name, service))
		if got[kept] != was[kept] || got[lost] == "" || got["spec.ports[0].nodePort"] != got["spec.ports[1].nodePort"] {
			t.Errorf("got %v, want the address %s, a new one, and one node port", got, was[kept])
		}
	}
}

const enforceLabel = "pod-security.kubernetes.io/enforce"

func (c *cluster) setLabel(t *testing.T, namespace, key, value string) {
	patch := fmt.Appendf(nil, `{"metadata": {"labels": {%q: %q}}}`, key, value)
	_, err := c.resource(t, "Namespace", "").Patch(t.Context(), namespace, types.MergePatchType, patch, metav1.PatchOptions{})
	must(t, err)
}

// savedWithOldPod saves a namespace whose privileged pod "a" is older than its level restricted.
func (c *cluster) savedWithOldPod(t *testing.T) (self ref, snapshot *namespacerestore.State) {
	self = ref{Kind: "Namespace", Name: c.newNamespaceName()}
	c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+self.Name+"}}")
	c.settle(t, self.Name)
	must(t, c.create(t, parse(t, self.Name, "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostPID: true, containers: [{name: c, image: web}]}}")))
	must(t, c.create(t, parse(t, self.Name, `{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: tenant},
		roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}, subjects: [{kind: User, name: tenant}]}`)))
	c.setLabel(t, self.Name, enforceLabel, "restricted")
	return self, c.save(t, self.Name)
}

// interruptAfter stops a restore when its first object of a kind has been written.
func (c *cluster) interruptAfter(t *testing.T, snapshot *namespacerestore.State, kind string) {
	t.Helper()
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err = api.Apply(ctx, plan, func(step *namespacerestore.Step, _ bool) {
		if step.Kind == kind && step.Done {
			cancel()
		}
	})
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want the restore interrupted", err)
	}
}

func TestRestore_PodOlderThanItsPodSecurityLevelReturnsAfterAnInterrupt(t *testing.T) {
	c := sharedCluster(t)
	pod, binding := ref{Kind: "Pod", Name: "a"}, ref{Kind: "RoleBinding.rbac.authorization.k8s.io", Name: "tenant"}
	for _, kind := range []string{"Namespace", "Pod"} {
		self, snapshot := c.savedWithOldPod(t)
		c.delete(t, "", self, background)
		c.awaitGone(t, "", self)
		c.interruptAfter(t, snapshot, kind)
		if got := c.settle(t, self.Name); got[binding] != nil || got[self].GetLabels()[enforceLabel] != "restricted" {
			t.Errorf("after the %s: got the binding %v and the labels %v, want none yet and the level restricted", kind, got[binding], got[self].GetLabels())
		}
		c.restore(t, snapshot)
		if got := c.read(t, self.Name); got[pod] == nil || got[binding] == nil || got[self].GetLabels()[enforceLabel] != "restricted" {
			t.Errorf("after the %s: got %v, want the pod, the binding and the level restricted", kind, got)
		}
	}
}

func TestRestore_RepeatDoesNotLowerTheLevelOfANamespaceInUse(t *testing.T) {
	c := sharedCluster(t)
	self, snapshot := c.savedWithOldPod(t)
	pod := ref{Kind: "Pod", Name: "a"}
	c.delete(t, self.Name, pod, background)
	c.awaitGone(t, self.Name, pod)
	c.setLabel(t, self.Name, enforceLabel, "baseline")
	c.interruptAfter(t, snapshot, "Namespace")
	c.restore(t, snapshot)
	if got := c.read(t, self.Name)[pod]; got != nil {
		t.Errorf("got the pod %v, which neither the saved nor the current level admits", got)
	}
}

func TestRestore_InterruptLeavesNoQuotaRaised(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, deployment("a"), deployment("b"), deployment("c"),
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: "2", count/deployments.apps: "1"}}}`)
	c.interruptAfter(t, snapshot, "Deployment.apps")
	if got := field(c.settle(t, name)[ref{Kind: "ResourceQuota", Name: "q"}], "spec", "hard", "count/deployments.apps"); got != "1" {
		t.Errorf("got the limit %v, want 1", got)
	}
	c.restore(t, snapshot)
	if got := len(c.read(t, name).ofKind("Deployment.apps")); got != 3 {
		t.Errorf("got %d Deployments after the repeat, want 3", got)
	}
}

// The webhook's pods never become ready, because there is no node.
func TestRestore_PassesTheNamespacesOwnWebhook(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, deployment("a"), deployment("b"), `{apiVersion: v1, kind: Secret, metadata: {name: tls}}`,
		`{apiVersion: v1, kind: Service, metadata: {name: hook}, spec: {selector: {app: b}, ports: [{port: 443}]}}`)
	configuration := c.createForTest(t, "", fmt.Sprintf(`{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration,
		metadata: {name: hook}, webhooks: [{name: hook.example.com, sideEffects: None, admissionReviewVersions: [v1],
		clientConfig: {service: {namespace: %s, name: hook}}, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[1]s}},
		rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"]}]}]}`, name))
	awaitBlocked := func(source string) {
		await(t, "the webhook blocks the namespace", func() error {
			o := parse(t, name, source)
			_, err := c.resource(t, o.GetKind(), name).Create(t.Context(), o, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if err == nil || !strings.Contains(err.Error(), "failed calling webhook") {
				return errors.Join(errors.New("it was not called"), err)
			}
			return nil
		})
	}
	awaitBlocked("{apiVersion: v1, kind: Namespace, metadata: {name: " + name + "}}")
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	api.RetryFor = 10 * time.Second
	var order []string
	must(t, api.Apply(t.Context(), plan, func(step *namespacerestore.Step, _ bool) {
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
	}))
	if got := fmt.Sprint(order); got != "[b a]" || plan.Warnings() != 1 {
		t.Errorf("got the Deployments %s and %d warnings, want the webhook's first, and a warning that it is not ready", got, plan.Warnings())
	}
	if got := field(c.get(t, "", refOf(configuration)), "webhooks"); !reflect.DeepEqual(got, field(configuration, "webhooks")) {
		t.Errorf("got the webhooks %v, want them as they were", got)
	}
	awaitBlocked("{apiVersion: v1, kind: ConfigMap, metadata: {name: later}}")
}
