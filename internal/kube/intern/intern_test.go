package intern_test

import (
	"fmt"
	"reflect"
	"runtime"
	"testing"
	"weak"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/randfill"

	"github.com/tripod-cluster/tripod/internal/kube/intern"
)

// decodedCopy returns a copy of pod that shares no memory, as if it came from the API server.
func decodedCopy(t *testing.T, pod *corev1.Pod) *corev1.Pod {
	t.Helper()
	b, err := pod.Marshal()
	out := &corev1.Pod{}
	if err == nil {
		err = out.Unmarshal(b)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func internPod(t *testing.T, s *intern.Objects, pod *corev1.Pod) *corev1.Pod {
	t.Helper()
	o, err := s.Transform(pod)
	if err != nil {
		t.Fatal(err)
	}
	return o.(*corev1.Pod)
}

func newReplicaPod(name, version, image string) *corev1.Pod {
	return &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(name), ResourceVersion: version, ManagedFields: []metav1.ManagedFieldsEntry{{Manager: "somebody"}},
			OwnerReferences: []metav1.OwnerReference{{UID: types.UID(image), Controller: new(true)}}},
		Spec: corev1.PodSpec{Containers: []corev1.Container{{Image: image, Resources: corev1.ResourceRequirements{Limits: corev1.ResourceList{corev1.ResourceCPU: resource.MustParse("1")}}}}},
	}
}

func TestTransform_SharesFields(t *testing.T) {
	var s intern.Objects
	a := internPod(t, &s, decodedCopy(t, newReplicaPod("a", "1", "web")))
	other := internPod(t, &s, decodedCopy(t, newReplicaPod("x", "2", "database")))
	b := internPod(t, &s, decodedCopy(t, newReplicaPod("b", "3", "web")))
	if len(a.ManagedFields) > 0 {
		t.Errorf("got %v, want no managed fields", a.ManagedFields)
	}
	if &a.Spec.Containers[0] != &b.Spec.Containers[0] || other.Spec.Containers[0].Image != "database" {
		t.Error("want only replicas of the same owner to share their containers")
	}
	if later := internPod(t, &s, decodedCopy(t, newReplicaPod("a", "4", "web"))); later.ResourceVersion != "4" || internPod(t, &s, a) != a {
		t.Error("want each resource version to keep its own object")
	}
}

func TestTransform_ReleasesUnusedObjects(t *testing.T) {
	var s intern.Objects
	held := weak.Make(internPod(t, &s, decodedCopy(t, newReplicaPod("a", "1", "web"))))
	if runtime.GC(); held.Value() != nil {
		t.Error("the pod is still referenced, want it garbage-collected")
	}
	if pod := internPod(t, &s, decodedCopy(t, newReplicaPod("a", "1", "web"))); pod.Name != "a" {
		t.Errorf("got %v, want pod a", pod)
	}
}

// Each pod differs from the previous one in a few random fields.
func TestTransform_PreservesValues(t *testing.T) {
	var s intern.Objects
	var got, want []*corev1.Pod
	pod := &corev1.Pod{}
	for seed := range int64(300) {
		fill := randfill.NewWithSeed(seed).NilChance(0.3).NumElements(0, 2).MaxDepth(12)
		fields := []any{&pod.Labels, &pod.CreationTimestamp, &pod.Spec.NodeName, &pod.Spec.Overhead, &pod.Spec.Tolerations, &pod.Spec.Priority, &pod.Spec.Containers, &pod.Status}
		if len(pod.Spec.Containers) > 0 {
			c := &pod.Spec.Containers[len(pod.Spec.Containers)-1]
			fields = append(fields, &c.Env, &c.Args, &c.Resources, &c.SecurityContext, &c.TTY)
		}
		fill.Fill(fields[int(seed)%len(fields)])
		pod.UID = types.UID(fmt.Sprint(seed))
		got, want = append(got, internPod(t, &s, decodedCopy(t, pod))), append(want, decodedCopy(t, pod))
	}
	for i := range got {
		if want[i].ManagedFields = got[i].ManagedFields; !reflect.DeepEqual(got[i], want[i]) {
			t.Fatalf("pod %d is\n%v\nwant\n%v", i, got[i], want[i])
		}
	}
}
