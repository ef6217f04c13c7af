package apiserver

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/podtabletest"
)

// factoryWith has the replicas of each workload in the namespace shop. The workload "sandboxed" has a RuntimeClass.
func factoryWith(t *testing.T, replicas map[string]int) (admissionInformerFactory, *podtabletest.Table) {
	factory, table := informers.NewSharedInformerFactory(fake.NewSimpleClientset(), 0), new(podtabletest.Table)
	table.Install(factory)
	rows := podtable.Rows(factory.Core().V1().Pods().Informer()).GetIndexer()
	for app, count := range replicas {
		for i := range count {
			pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{
				Namespace: "shop", Name: fmt.Sprint(app, i), Labels: map[string]string{"app": app},
				OwnerReferences: []metav1.OwnerReference{{UID: types.UID(app), Controller: new(true)}},
			}}
			if app == "sandboxed" {
				pod.Spec.RuntimeClassName = &app
			}
			if err := rows.Add(table.Row(pod)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return admissionInformerFactory{factory}, table
}

func TestPodSecurityList_DecodesOnlyPodsThatCanBeChecked(t *testing.T) {
	factory, table := factoryWith(t, map[string]int{"web": 5000, "db": 1, "sandboxed": 10})
	pods, err := factory.Core().V1().Pods().Lister().Pods("shop").List(labels.Everything())
	if err != nil || len(pods) != 5011 {
		t.Fatalf("got %d pods and the error %v, want 5011 pods", len(pods), err)
	}
	if got, want := table.Decoded.Load(), int64(maxCheckedPods+10); got != want {
		t.Errorf("decoded %d pods, want %d", got, want)
	}
	apps := map[string]bool{}
	for _, pod := range pods[:3] {
		apps[pod.Labels["app"]] = true
	}
	if len(apps) != 3 {
		t.Errorf("the first three pods belong to %v, want one of each controller", apps)
	}
}

func TestPolicyParameters_DecodesOnlySelectedPods(t *testing.T) {
	factory, table := factoryWith(t, map[string]int{"web": 10, "db": 1})
	informer, err := factory.ForResource(corev1.SchemeGroupVersion.WithResource("pods"))
	if err != nil {
		t.Fatal(err)
	}
	shop := informer.Lister().ByNamespace("shop")
	pods, err := shop.List(labels.SelectorFromSet(labels.Set{"app": "db"}))
	if err != nil || len(pods) != 1 || table.Decoded.Load() != 1 {
		t.Fatalf("listed %d pods and decoded %d with the error %v, want 1 and 1", len(pods), table.Decoded.Load(), err)
	}
	if pod, err := shop.Get("db0"); err != nil || pod.(*corev1.Pod).Name != "db0" {
		t.Errorf("got %v and the error %v, want the pod db0", pod, err)
	}
	if _, err := informer.Lister().ByNamespace("other").Get("db0"); !apierrors.IsNotFound(err) {
		t.Errorf("got %v in another namespace, want NotFound", err)
	}
}
