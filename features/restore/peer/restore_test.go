package peer_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	namespacerestore "github.com/tripod-cluster/tripod/features/restore"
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
	c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+self.Name+", labels: {"+enforceLabel+": privileged}}}")
	c.settle(t, self.Name)
	must(t, c.create(t, parse(t, self.Name, "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostPID: true, containers: [{name: c, image: web}]}}")))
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
	pod := ref{Kind: "Pod", Name: "a"}
	for _, kind := range []string{"Namespace", "Pod"} {
		self, snapshot := c.savedWithOldPod(t)
		c.delete(t, "", self, background)
		c.awaitGone(t, "", self)
		c.interruptAfter(t, snapshot, kind)
		c.restore(t, snapshot)
		if got := c.read(t, self.Name); got[pod] == nil || got[self].GetLabels()[enforceLabel] != "restricted" {
			t.Errorf("after the %s: got %v, want the pod and the level restricted", kind, got)
		}
	}
}

// A kill can follow any step, and other users can write after each.
func TestRestore_LoosensNoLimitAtAnyStep(t *testing.T) {
	c := sharedCluster(t)
	self, _ := c.savedWithOldPod(t)
	for _, source := range []string{deployment("a"), deployment("b"),
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {configmaps: "0", count/deployments.apps: "1"}}}`,
	} {
		must(t, c.create(t, parse(t, self.Name, source)))
	}
	c.settle(t, self.Name)
	snapshot := c.save(t, self.Name)
	c.delete(t, "", self, background)
	c.awaitGone(t, "", self)
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	must(t, api.Apply(t.Context(), plan, func(step *namespacerestore.Step, _ bool) {
		level := c.get(t, "", self).GetLabels()[enforceLabel]
		limit := field(c.get(t, self.Name, ref{Kind: "ResourceQuota", Name: "q"}), "spec", "hard", "count/deployments.apps")
		if level != "restricted" || limit != "1" && step.Ref != self {
			t.Errorf("after %s: got the level %q and the limit %v, want restricted and 1", step.Ref, level, limit)
		}
	}))
	got := c.read(t, self.Name)
	if len(got.ofKind("Deployment.apps")) != 2 || got[ref{Kind: "Pod", Name: "a"}] == nil || got[ref{Kind: "ConfigMap", Name: "kube-root-ca.crt"}] == nil {
		t.Errorf("got %v, want both Deployments, the pod and the cluster's CA", slices.Collect(maps.Keys(got)))
	}
}

func TestRestore_NamespaceStaysEmptyUntilItHasItsQuota(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, `{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {secrets: "1"}}}`)
	createSecret := func(secret string) error {
		return c.create(t, parse(t, name, "{apiVersion: v1, kind: Secret, metadata: {name: "+secret+"}}"))
	}
	c.interruptAfter(t, snapshot, "Namespace")
	if err := createSecret("early"); err == nil || !strings.Contains(err.Error(), "has not yet written the limits") {
		t.Fatalf("got %v, want the Secret refused until the restore is complete", err)
	}
	c.restore(t, snapshot)
	must(t, createSecret("first"))
	if err := createSecret("second"); err == nil || !strings.Contains(err.Error(), "exceeded quota") {
		t.Errorf("got %v, want the Secret refused by the quota", err)
	}
	for _, kind := range []string{"ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"} {
		if got := c.get(t, "", ref{Kind: kind + ".admissionregistration.k8s.io", Name: "tripod-restore-hold-" + name}); got != nil {
			t.Errorf("got %v, want it deleted", got)
		}
	}
}

func TestRestore_QuotaCountsTheOldPodsBeforeWorkloadsStart(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t,
		`{apiVersion: v1, kind: Pod, metadata: {name: old}, spec: {containers: [{name: c, image: web}]}}`,
		strings.Replace(deployment("a"), "image: web", "image: web, resources: {limits: {cpu: 100m}}", 1),
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: "2", limits.cpu: "9"}}}`)
	c.restore(t, snapshot)
	if got := c.settle(t, name); got[ref{Kind: "Pod", Name: "old"}] == nil || len(got.ofKind("Pod")) > 2 {
		t.Errorf("got %v, want the old pod and at most one other", slices.Collect(maps.Keys(got)))
	}
}

func TestRestore_ClaimOlderThanItsLimitRangeIsBoundAndReverted(t *testing.T) {
	c := sharedCluster(t)
	c.createForTest(t, "", `{apiVersion: v1, kind: PersistentVolume, metadata: {name: large},
		spec: {accessModes: [ReadWriteOnce], capacity: {storage: 3Gi}, hostPath: {path: /unused}}}`)
	name, snapshot, _ := c.savedNamespace(t, `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: a, labels: {version: old}},
		spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 3Gi}}, storageClassName: "", volumeName: large}}`,
		`{apiVersion: v1, kind: LimitRange, metadata: {name: a}, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 2Gi}}]}}`)
	claim := ref{Kind: "PersistentVolumeClaim", Name: "a"}
	patch := func(body string) error {
		_, err := c.resource(t, claim.Kind, name).Patch(t.Context(), claim.Name, types.MergePatchType, []byte(body), metav1.PatchOptions{})
		return err
	}
	c.restore(t, snapshot)
	await(t, "the PVC is bound", func() error {
		if got := field(c.get(t, name, claim), "status", "phase"); got != "Bound" {
			return fmt.Errorf("got the phase %v", got)
		}
		return nil
	})
	const relabel = `{"metadata": {"labels": {"version": "new"}}}`
	if err := patch(relabel); !apierrors.IsForbidden(err) {
		t.Errorf("got %v for a user's update, want it rejected by the LimitRange", err)
	}
	c.delete(t, name, ref{Kind: "LimitRange", Name: "a"}, background)
	await(t, "the PVC can be changed", func() error { return patch(relabel) })
	c.restore(t, snapshot)
	if got := c.get(t, name, claim).GetLabels()["version"]; got != "old" {
		t.Errorf("got the version %q, want old", got)
	}
}

func TestRestore_ObeysALimitThatStays(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, `{apiVersion: v1, kind: Secret, metadata: {name: a}}`, `{apiVersion: v1, kind: Secret, metadata: {name: b}}`,
		`{apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {secrets: "1"}}}`)
	c.restore(t, snapshot)
	c.delete(t, name, ref{Kind: "Secret", Name: "b"}, background)
	if _, _, err := c.plan(t, snapshot, namespacerestore.Options{}); err == nil || !strings.Contains(err.Error(), "raise that limit to 2") {
		t.Errorf("got %v, want a refusal with the limit that is needed", err)
	}
}

// The pod's ServiceAccount is missing during the dry run, which must not hide the policy.
func TestRestore_StopsAfterTheNamespaceIfTheClusterRejectsAnObject(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, `{apiVersion: v1, kind: ServiceAccount, metadata: {name: a}}`,
		`{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {serviceAccountName: a, containers: [{name: c, image: web}]}}`)
	defer c.banObjects(t, name, "any", "pods")()
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	err = api.Apply(t.Context(), plan, func(*namespacerestore.Step, bool) {})
	if got := c.read(t, name).usersRefs(); len(got) != 1 || err == nil || !strings.Contains(err.Error(), "only the Namespace was restored") {
		t.Fatalf("got %v and the error %v, want only the Namespace, and an error that says so", got, err)
	}
	_, plan, err = c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	if !slices.ContainsFunc(plan.Steps, func(s *namespacerestore.Step) bool { return s.Kind == "Pod" && strings.Contains(s.Warning, "'ban'") }) {
		t.Error("the next plan does not warn of the pod")
	}
}

func TestRestore_RepeatWarnsIfAPolicyRejectsTheOwnersOfOneObject(t *testing.T) {
	c := sharedCluster(t)
	name, snapshot, _ := c.savedNamespace(t, `{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {key: value}}`, deployment("b"))
	c.interruptAfter(t, snapshot, "ConfigMap")
	defer c.banObjects(t, name, "any", "configmaps")()
	api, plan, err := c.plan(t, snapshot, namespacerestore.Options{})
	must(t, err)
	predicted := plan.Warnings()
	must(t, api.Apply(t.Context(), plan, func(*namespacerestore.Step, bool) {}))
	if predicted != 1 || plan.Warnings() != 1 {
		t.Errorf("got %d warnings in the plan and %d in the result, want the one about the ConfigMap", predicted, plan.Warnings())
	}
}

func TestRestore_RepeatDoesNotSkipTheLevelOfANamespaceInUse(t *testing.T) {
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

func TestRestore_RepeatExceedsTheQuotaThatAnInterruptedRestoreWrote(t *testing.T) {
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
