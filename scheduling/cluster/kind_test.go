package cluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestKindOf_KnownKindNeedsNoAllocation(t *testing.T) {
	c := New()
	c.LookAt("app", "tier")
	pod := func(labels map[string]string) *Pod {
		return NewPod(&corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Labels: labels}})
	}
	kind, replica := c.kindOf(pod(map[string]string{"app": "web", "tier": "front"})), pod(map[string]string{"app": "web", "tier": "front", "unused": "x"})
	if c.kindOf(replica) != kind || c.kindOf(pod(map[string]string{"app": "web"})) == kind {
		t.Error("got kinds that do not follow the labels in use, want one kind for each combination of them")
	}
	if got := testing.AllocsPerRun(10, func() { c.kindOf(replica) }); got != 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
