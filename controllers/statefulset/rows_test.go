package statefulset

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

func TestPodsForPlan_UpdateWaitsForRunningUnreadyPod(t *testing.T) {
	set := newSet(1)
	for _, crashing := range []bool{false, true} {
		pod := newPod(set, &set.Spec.Template, "old", 0)
		pod.Status = ready()
		pod.Status.Conditions = nil
		if crashing {
			pod.Status.ContainerStatuses[0].State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}
		}
		p := observe(set, "old", "new", podsForPlan([]*podtable.Row{podtable.FromPod(pod)}, "new"), now.Sub).decide()
		if deleted := len(p.delete) > 0; deleted != crashing {
			t.Errorf("crashing=%t: got deleted=%t, want %[1]t", crashing, deleted)
		}
	}
}
