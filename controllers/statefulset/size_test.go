package statefulset

import (
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

func TestPlan_IsBoundedForAHugeReplicaCount(t *testing.T) {
	set := newSet(1_000_000)
	set.Spec.PodManagementPolicy = appsv1.ParallelPodManagement
	outdated := newPod(set, &set.Spec.Template, "old", 999_999)
	outdated.Status = ready()
	s := observe(set, "old", "new", []*corev1.Pod{outdated}, time.Since)
	if p := s.decide(); len(s.replicas) != 501 || len(p.create) != 500 || len(p.delete)+len(p.condemn) != 0 {
		t.Errorf("got %d replicas in memory, %d creations and %d deletions, want 501, 500 and 0", len(s.replicas), len(p.create), len(p.delete)+len(p.condemn))
	}
	if status, _ := s.status(); status.ReadyReplicas != 1 {
		t.Errorf("got %d ready replicas, want 1", status.ReadyReplicas)
	}
}
