//go:build system

package policy

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// This test covers the path from the API to a packet without a fleet. If a peer read a kind from the wrong store
// prefix, it would never become up to date and would send nothing to a connecting node.
func TestClusterNetworkPolicy_EnforcedUntilCRDDeleted(t *testing.T) {
	c, w := newCluster(t, 1, 2), newPodPair(t)
	w.flushRules(t)
	custom, err := dynamic.NewForConfig(c.Config(t))
	must(t, err)
	u := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(`{apiVersion: policy.networking.k8s.io/v1beta1, kind: ClusterNetworkPolicy, metadata: {name: p},
  spec: {tier: Baseline, priority: 0, subject: {namespaces: {}}, egress: [{action: Pass, to: [{domainNames: [example.test]}]}]}}`), &u.Object))
	policies := custom.Resource(kube.ClusterResource.WithVersion("v1beta1"))
	plane.Await(t, "the policy and its condition", func(ctx context.Context) error {
		applied, err := policies.Apply(ctx, "p", u, metav1.ApplyOptions{FieldManager: "test"})
		if err == nil && !strings.Contains(fmt.Sprint(applied.Object["status"]), "denies everything") {
			err = fmt.Errorf("status: %v", applied.Object["status"])
		}
		return err
	})
	startEngine(t, c.tripodCommand(t))
	w.awaitPassOrDrop(t, false)
	must(t, custom.Resource(kube.Definitions).Delete(t.Context(), kube.ClusterResource.String(), metav1.DeleteOptions{}))
	w.awaitPassOrDrop(t, true)
}
