package garbagecollector

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

type warmPods struct {
	informers.SharedInformerFactory
}

func (f warmPods) WarmInformer(name schema.GroupVersionResource) cache.SharedIndexInformer {
	if name != pods {
		return nil
	}
	return f.Core().V1().Pods().Informer()
}

func TestMonitors_UseWarmInformers(t *testing.T) {
	parent, child, stray := pod("parent"), pod("child", owner("Pod", "parent")), pod("stray", owner("Pod", "gone"))
	w := prepare(t, []*metav1.APIResourceList{core()}, parent, child, stray)
	typed := runtimetest.New(t, &corev1.Pod{ObjectMeta: parent.ObjectMeta}, &corev1.Pod{ObjectMeta: child.ObjectMeta}, &corev1.Pod{ObjectMeta: stray.ObjectMeta})
	typed.Informers = warmPods{typed.Informers}
	synced := typed.Informers.Core().V1().Pods().Informer().HasSynced
	typed.Run(t, map[string]runtime.Builder{"garbagecollector": func(q runtime.Queue) (runtime.Controller, error) {
		c, err := New(typed.Deps(), q, w.client, w.disco)
		c.Synced = append(c.Synced, synced)
		return c, err
	}})
	w.waitNames(t, pods, "child parent")

	// Only the typed informer learns of this deletion.
	if err := typed.CoreV1().Pods("ns").Delete(t.Context(), "parent", metav1.DeleteOptions{}); err != nil {
		t.Fatal(err)
	}
	w.waitNames(t, pods, "parent")
	for _, action := range w.client.Actions() {
		if action.Matches("watch", "pods") {
			t.Error("got a metadata watch of pods, want none")
		}
	}
}
