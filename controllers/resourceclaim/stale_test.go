package resourceclaim

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestReconcileClaim_CacheHasEarlierPodOfSameName(t *testing.T) {
	current, earlier := pod("p", ""), pod("p", "earlier")
	for name, reservedFor := range map[string][]resourcev1.ResourceClaimConsumerReference{
		"reserved": {{Resource: "pods", Name: "p", UID: current.UID}}, "not reserved yet": nil,
	} {
		t.Run(name, func(t *testing.T) {
			claim := &resourcev1.ResourceClaim{
				ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "c", UID: "c", Finalizers: []string{resourcev1.Finalizer},
					OwnerReferences: []metav1.OwnerReference{*metav1.NewControllerRef(current, corev1.SchemeGroupVersion.WithKind("Pod"))}},
				Status: resourcev1.ResourceClaimStatus{Allocation: &resourcev1.AllocationResult{}, ReservedFor: reservedFor},
			}
			k := runtimetest.New(t, current.DeepCopy(), claim)
			pods, claims := k.Informers.Core().V1().Pods(), k.Informers.Resource().V1().ResourceClaims()
			if err := pods.Informer().GetStore().Add(earlier); err != nil {
				t.Fatal(err)
			}
			if err := claims.Informer().GetStore().Add(claim); err != nil {
				t.Fatal(err)
			}
			c := &controller{client: k.Clientset, pods: pods.Lister(), claims: claims.Lister()}
			if err := c.reconcileClaim(t.Context(), "default", "c"); err != nil {
				t.Fatal(err)
			}
			if got := k.Writes(); got != 0 {
				t.Errorf("got %d writes to the claim of a running pod, want none: %v", got, k.Actions())
			}
		})
	}
}
