package tainttoleration

import (
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
)

func TestTolerates_NoPodToleratesFencing(t *testing.T) {
	pod := &cluster.Pod{Pod: &corev1.Pod{Spec: corev1.PodSpec{Tolerations: []corev1.Toleration{{Operator: corev1.TolerationOpExists}}}}}
	for taint, want := range map[corev1.Taint]bool{fencednode.Taint(): false, {Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoSchedule}: true} {
		if got := tolerates(pod, &cluster.Node{Node: &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{taint}}}}); got != want {
			t.Errorf("taint %s: got %t, want %t", taint.ToString(), got, want)
		}
	}
}
