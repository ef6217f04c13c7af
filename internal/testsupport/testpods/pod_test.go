package testpods

import (
	"bytes"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

func TestPods_AreDistinctAndOfRealisticSize(t *testing.T) {
	const n = 2000
	seen, namespaces, size := map[string]bool{}, map[string]int{}, 0
	for generated := range Pods(n, 20) {
		stored := Encode(generated)
		var envelope runtime.Unknown
		var pod corev1.Pod
		if err := envelope.Unmarshal(stored[4:]); err != nil || envelope.Kind != "Pod" {
			t.Fatalf("got kind %q and error %v, want a Pod", envelope.Kind, err)
		}
		if err := pod.Unmarshal(envelope.Raw); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{Key(&pod), string(pod.UID), pod.Status.PodIP, pod.Status.ContainerStatuses[0].ContainerID} {
			if seen[id] {
				t.Fatalf("got %q twice, want it once", id)
			}
			seen[id] = true
		}
		namespaces[pod.Namespace]++
		size += len(stored)
	}
	if namespaces["team-0000"] != 1000 || namespaces["team-0001"] != 1000 {
		t.Errorf("got pods by namespace %v, want 1000 in each of two", namespaces)
	}
	t.Logf("a stored pod has %d bytes on average", size/n)
	if size/n < 3500 || size/n > 6000 {
		t.Errorf("got %d bytes per pod, want 3500 to 6000", size/n)
	}
}

func TestPod_IsDeterministic(t *testing.T) {
	if a, b := Encode(NewWorkload(4).Pod(1, 2, 3)), Encode(NewWorkload(4).Pod(1, 2, 3)); !bytes.Equal(a, b) {
		t.Errorf("got different pods, want equal ones:\n%q\n%q", a, b)
	}
}
