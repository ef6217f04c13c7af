package controllers

import (
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

// The explanations of a pod and of its PVC both include the next step.
func TestExplainPod_IncludesPVCProblems(t *testing.T) {
	h := newFakeNodes(map[string]int64{"a": 10 * gib})
	s := newDiskCluster(t, h)
	s.createClaim(newClaim("data", "1Gi", withSelectedNode("a")))
	v := s.waitBound("data")
	s.createClaim(newClaim("shared", "1Gi", func(c *corev1.PersistentVolumeClaim) {
		c.Spec.AccessModes = []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}
	}))
	for name, node := range map[string]string{"data": "a", "shared": ""} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "of-" + name, Namespace: "default"}, Status: corev1.PodStatus{Phase: corev1.PodPending},
			Spec: corev1.PodSpec{NodeName: node, Volumes: []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}}}}}
		if node != "" {
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "c", State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}}}}
		}
		if _, err := s.CoreV1().Pods("default").Create(t.Context(), pod, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	m := &Manager{cfg: Config{Informers: s.Informers}, group: s.group}
	waitExplanation := func(explain func() ([]Wait, error), rows int, parts ...string) {
		t.Helper()
		runtimetest.Eventually(t, func() string {
			waits, err := explain()
			if err != nil || len(waits) != rows {
				return fmt.Sprintf("got %d rows, want %d: %+v, %v", len(waits), rows, waits, err)
			}
			for _, p := range parts {
				if !strings.Contains(fmt.Sprint(waits), p) {
					return fmt.Sprintf("got %+v, want it to contain %q", waits, p)
				}
			}
			return ""
		})
	}
	pod := func(name string) func() ([]Wait, error) {
		return func() ([]Wait, error) { return m.ExplainPod("default", name) }
	}
	claim := func(name string) func() ([]Wait, error) {
		return func() ([]Wait, error) { _, waits, err := m.Explain("pvc", "default", name); return waits, err }
	}
	waitExplanation(claim("data"), 0)
	waitExplanation(pod("of-data"), 1, "ContainerCreating")
	waitExplanation(claim("shared"), 1, "ReadWriteMany is not possible")
	waitExplanation(pod("of-shared"), 1, "claim shared waits for a supported PVC spec: ReadWriteMany is not possible")

	h.withLock(func() { delete(h.volumeSizesByNodeAndHandle["a"], v.Spec.CSI.VolumeHandle) }) // as if the disk had been replaced
	lost := "volume " + v.Spec.CSI.VolumeHandle + " is not on node a"
	waitExplanation(claim("data"), 1, lost, "mount the disk", "delete the PVC and its pod")
	waitExplanation(pod("of-data"), 2, lost)

	rebooted := `{"status": {"phase": "Running", "containerStatuses": [{"name": "c", "state": {"waiting": {"reason": "AfterReboot"}}}]}}`
	if _, err := s.CoreV1().Pods("default").Patch(t.Context(), "of-data", types.MergePatchType, []byte(rebooted), metav1.PatchOptions{}, "status"); err != nil {
		t.Fatal(err)
	}
	waitExplanation(pod("of-data"), 2, "AfterReboot", lost)
}
