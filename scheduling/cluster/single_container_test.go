package cluster

import (
	"math/rand/v2"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/component-helpers/resource"
)

func TestOfPod_SingleContainerMatchesUpstream(t *testing.T) {
	r, quantity := rand.New(rand.NewPCG(1, 1)), apiresource.MustParse
	lists := []corev1.ResourceList{
		nil, {}, {"cpu": quantity("100m")}, {"cpu": quantity("2"), "memory": quantity("1.5Gi")},
		{"memory": quantity("1Mi"), "example.com/gpu": quantity("1")}, {"example.com/gpu": quantity("0")},
	}
	fast := 0
	for i := range 20000 {
		usual := lists[r.IntN(len(lists))]
		list := func() corev1.ResourceList {
			if r.IntN(3) > 0 {
				return usual
			}
			return lists[r.IntN(len(lists))]
		}
		requirements := func() *corev1.ResourceRequirements { return &corev1.ResourceRequirements{Requests: list()} }
		containers := func() []corev1.Container { return []corev1.Container{{Name: "a", Resources: *requirements()}} }
		p := &corev1.Pod{Spec: corev1.PodSpec{Containers: containers()}}
		for _, change := range []func(){
			func() { p.Spec.Containers = append(p.Spec.Containers, containers()...) },
			func() { p.Spec.InitContainers = containers() },
			func() { p.Spec.Resources = requirements() },
			func() { p.Spec.Overhead = list() },
			func() { p.Status.AllocatedResources, p.Status.Resources = list(), requirements() },
			func() {
				p.Status.InitContainerStatuses = []corev1.ContainerStatus{{Name: "a", AllocatedResources: list()}}
			},
			func() { p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "a", AllocatedResources: list()}} },
			func() {
				p.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "a", AllocatedResources: list(), Resources: requirements()}}
			},
			func() {
				p.Status.Conditions = []corev1.PodCondition{{Type: corev1.PodResizePending, Reason: corev1.PodReasonInfeasible}}
			},
		} {
			if r.IntN(5) == 0 {
				change()
			}
		}
		if _, ok := singleContainerRequests(p); ok {
			fast++
		}
		original, want := p.DeepCopy(), Of(resource.PodRequests(p.DeepCopy(), podOptions))
		want.Pods = 1
		if got := OfPod(p); !reflect.DeepEqual(got, want) {
			t.Fatalf("pod %d: got %+v, want %+v: %v", i, got, want, p)
		}
		if !equality.Semantic.DeepEqual(p.Spec.Resources, original.Spec.Resources) {
			t.Fatalf("pod %d: its resources changed to %v, want %v", i, p.Spec.Resources, original.Spec.Resources)
		}
	}
	if fast < 1000 {
		t.Errorf("got %d pods on the fast path, want at least 1000", fast)
	}
}
