package peer_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
)

const hostPod = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostPID: true, containers: [{name: c, image: web}]}}"

func (c *cluster) checkRefusesHostPod(t *testing.T, namespace string) error {
	_, err := c.resource(t, "Pod", namespace).Create(t.Context(), parse(t, namespace, hostPod), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
	if err == nil || !strings.Contains(err.Error(), podsecurity.ExemptCommand(namespace)) {
		return fmt.Errorf("got %v, want a refusal with the command", err)
	}
	return nil
}

// Deleting the record gives the running peer the state that the restore of a snapshot of 0.2.0 leaves.
func TestOldState_LeaderExemptsTheNamespaceWhosePodsNeedIt(t *testing.T) {
	c := sharedCluster(t)
	agents, others := c.newNamespaceName(), c.newNamespaceName()
	for _, name := range []string{agents, others} {
		c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+name+"}}")
		c.settle(t, name)
	}
	must(t, c.create(t, parse(t, agents, `{apiVersion: apps/v1, kind: Deployment, metadata: {name: agent}, spec: {selector: {matchLabels: {a: b}},
		template: {metadata: {labels: {a: b}}, spec: {hostPID: true, containers: [{name: c, image: web}]}}}}`)))

	etcd, err := clientv3.NewFromURL("unix://" + filepath.Join(c.stateDir, "run", "etcd.sock"))
	must(t, err)
	defer etcd.Close()
	_, err = etcd.Delete(t.Context(), podsecurity.BaselineKey)
	must(t, err)
	await(t, "the default level is enforced again", func() error { return c.checkRefusesHostPod(t, others) })
	await(t, "the Deployment has its pod", func() error {
		if len(c.read(t, agents).ofKind("Pod")) == 0 {
			return fmt.Errorf("namespace %s has no pod", agents)
		}
		return nil
	})
	namespace := c.get(t, "", ref{Kind: "Namespace", Name: agents})
	if reason := namespace.GetAnnotations()[podsecurity.ReasonAnnotation]; !podsecurity.IsExempt(namespace) || reason != "Deployment agent: host namespaces" {
		t.Errorf("got the labels %v and the reason %q, want an exemption for the Deployment", namespace.GetLabels(), reason)
	}
	status, err := c.admin.Status(t.Context())
	must(t, err)
	if got := strings.Join(status.Security.ExemptNamespaces, " ") + " "; !strings.Contains(got, agents+" ") || strings.Contains(got, others+" ") {
		t.Errorf("got the exempt namespaces %q in the status, want %s and not %s", got, agents, others)
	}
}

func TestRestore_DoesNotSkipTheDefaultLevelOfANamespaceInUse(t *testing.T) {
	c := sharedCluster(t)
	self, snapshot := c.savedWithOldPod(t)
	pod := ref{Kind: "Pod", Name: "a"}
	c.delete(t, self.Name, pod, background)
	c.awaitGone(t, self.Name, pod)
	patch := fmt.Appendf(nil, `{"metadata": {"labels": {%q: null}}}`, enforceLabel)
	_, err := c.resource(t, "Namespace", "").Patch(t.Context(), self.Name, types.MergePatchType, patch, metav1.PatchOptions{})
	must(t, err)
	c.restore(t, snapshot)
	if got := c.read(t, self.Name)[pod]; got != nil {
		t.Errorf("got the pod %v, which neither the saved nor the default level admits", got)
	}
}
