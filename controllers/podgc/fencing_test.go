package podgc

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
)

func TestPlan_FencingTaintAloneDeletesNoPod(t *testing.T) {
	pods := []*corev1.Pod{{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: new(metav1.Now())}, Spec: corev1.PodSpec{NodeName: "n1"}}}
	node := &corev1.Node{}
	for want, taint := range []corev1.Taint{fencednode.Taint(), {Key: corev1.TaintNodeOutOfService, Effect: corev1.TaintEffectNoExecute}} {
		node.Spec.Taints = append(node.Spec.Taints, taint)
		if got := plan(pods, map[string]*corev1.Node{"n1": node}, nil, 0); len(got) != want {
			t.Errorf("taints %v: got %d pods to delete, want %d", node.Spec.Taints, len(got), want)
		}
	}
}
