package persistentvolumeclaimprotection

import (
	"errors"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/podindex"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The informers are never started, so the cache has the PVC and no pod.
func TestReconcile_PodIsNotInTheCacheYet(t *testing.T) {
	for name, tc := range map[string]struct {
		podUses       string
		listErr       error
		wantFinalizer bool
	}{
		"the pod uses another PVC": {podUses: "other"},
		"the pod uses the PVC":     {podUses: "data", wantFinalizer: true},
		"pods cannot be listed":    {podUses: "other", listErr: errors.New("no leader"), wantFinalizer: true},
	} {
		t.Run(name, func(t *testing.T) {
			deleted := claim("data", true, finalizer, "other")
			cluster := runtimetest.New(t, deleted, pod("p", "n1", tc.podUses))
			cluster.PrependReactor("list", "pods", func(clienttesting.Action) (bool, apiruntime.Object, error) {
				return tc.listErr != nil, &corev1.PodList{}, tc.listErr
			})
			core := cluster.Informers.Core().V1()
			pods, err := podindex.New(core.Pods().Informer())
			if err := errors.Join(err, core.PersistentVolumeClaims().Informer().GetStore().Add(deleted)); err != nil {
				t.Fatal(err)
			}
			c := &controller{client: cluster, claims: core.PersistentVolumeClaims().Lister(), pods: pods, clock: cluster.Clock}

			if _, err := c.reconcile(t.Context(), "default/data"); !errors.Is(err, tc.listErr) {
				t.Errorf("got %v, want %v", err, tc.listErr)
			}
			stored, err := cluster.CoreV1().PersistentVolumeClaims("default").Get(t.Context(), "data", metav1.GetOptions{})
			if err != nil {
				t.Fatal(err)
			}
			if got := runtime.HasFinalizer(stored, finalizer); got != tc.wantFinalizer {
				t.Errorf("the PVC has its finalizer: got %t, want %t", got, tc.wantFinalizer)
			}
		})
	}
}
