package endpoints

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// A pod becomes unready and ready again before the cache shows the first write.
func TestReconcile_StaleCacheIsRetried(t *testing.T) {
	c := runtimetest.New(t)
	ctl, err := New(c.Deps(), nil)
	if err != nil {
		t.Fatal(err)
	}
	core := c.Informers.Core().V1()
	put := func(informer cache.SharedIndexInformer, o any) {
		t.Helper()
		if err := informer.GetStore().Add(o); err != nil {
			t.Fatal(err)
		}
	}
	svc := service()
	svc.Namespace, svc.Name, svc.Spec.Selector = "default", "web", map[string]string{"app": "web"}
	svc.DeletionTimestamp = &metav1.Time{} // a Service that a finalizer holds is still maintained
	put(core.Services().Informer(), svc)
	reconcile := func(ready corev1.ConditionStatus) error {
		p := pod(1, ready, 80)
		p.Namespace, p.Labels = svc.Namespace, svc.Spec.Selector
		put(core.Pods().Informer(), p)
		_, err := ctl.Reconcile(t.Context(), "default/web")
		return err
	}
	refreshCache := func() *corev1.Endpoints { //nolint:staticcheck // this controller maintains the deprecated Endpoints
		t.Helper()
		e, err := c.CoreV1().Endpoints("default").Get(t.Context(), "web", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		put(core.Endpoints().Informer(), e)
		return e
	}

	if err := reconcile(corev1.ConditionTrue); err != nil {
		t.Fatal(err)
	}
	refreshCache()
	if err := reconcile(corev1.ConditionFalse); err != nil {
		t.Fatal(err)
	}
	if err := reconcile(corev1.ConditionTrue); err == nil {
		t.Fatal("got no error with a stale cache, want a retry")
	}
	refreshCache()
	if err := reconcile(corev1.ConditionTrue); err != nil {
		t.Fatal(err)
	}
	if got := refreshCache().Subsets; len(got) != 1 || len(got[0].Addresses) != 1 {
		t.Errorf("got %+v, want one ready address", got)
	}
}
