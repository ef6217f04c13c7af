package benchpolicy

import (
	"context"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/netpolicy/kube"
	"github.com/tripod-cluster/tripod/test/plane"
)

// The rig has the whole way from the API to a packet, without a fleet. A peer that looked for a kind in the wrong place of its
// store would never be current, and tell a node that connects nothing.
func TestAClusterNetworkPolicyHoldsUntilItsDefinitionGoes(t *testing.T) {
	c, w := newCluster(t, 1, 2), newWire(t)
	w.wipe(t)
	custom, err := dynamic.NewForConfig(c.Config(t))
	must(t, err)
	u := &unstructured.Unstructured{}
	must(t, yaml.Unmarshal([]byte(`{apiVersion: policy.networking.k8s.io/v1beta1, kind: ClusterNetworkPolicy, metadata: {name: p},
  spec: {tier: Baseline, priority: 0, subject: {namespaces: {}}, egress: [{action: Pass, to: [{domainNames: [example.test]}]}]}}`), &u.Object))
	policies := custom.Resource(kube.ClusterResource.WithVersion("v1beta1"))
	plane.Await(t, "the policy and its condition", func(ctx context.Context) error {
		is, err := policies.Apply(ctx, "p", u, metav1.ApplyOptions{FieldManager: "test"})
		if err == nil && !strings.Contains(fmt.Sprint(is.Object["status"]), "denies everything") {
			err = fmt.Errorf("status: %v", is.Object["status"])
		}
		return err
	})
	start(t, c.ours(t))
	w.await(t, false)
	must(t, custom.Resource(kube.Definitions).Delete(t.Context(), kube.ClusterResource.String(), metav1.DeleteOptions{}))
	w.await(t, true)
}
