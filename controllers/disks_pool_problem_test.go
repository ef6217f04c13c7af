package controllers

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
	"github.com/tripod-cluster/tripod/internal/kube/poolproblem"
)

func TestPoolProblem_IsPublishedAndRecordedOnThePods(t *testing.T) {
	const problem = "pool default is overcommitted and its disk is full"
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "default", Name: "db"}, Spec: corev1.PodSpec{NodeName: "a"}}
	pod.Spec.Volumes = []corev1.Volume{{Name: "data"}}
	pod.Spec.Volumes[0].PersistentVolumeClaim = &corev1.PersistentVolumeClaimVolumeSource{ClaimName: "data"}
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	s := newDiskCluster(t, h, pod)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	s.waitBound("data")
	for i, want := range []string{problem, ""} {
		h.withLock(func() { h.poolProblem = want })
		s.createClaim(newClaim(fmt.Sprint("other-", i), "1Gi", withSelectedNode("a"))) // This makes the controller poll the node.
		runtimetest.Eventually(t, func() string {
			all, err := s.StorageV1().CSIStorageCapacities("").List(t.Context(), metav1.ListOptions{})
			if err != nil || len(all.Items) == 0 || poolproblem.Message(&all.Items[0]) != want {
				return fmt.Sprintf("got %v, %v, want the problem %q for the pool %s", all, err, want, disks.DefaultPool)
			}
			return ""
		})
	}
	s.waitEvent("StoragePoolFailing", "PVC data on node a", problem)
}
