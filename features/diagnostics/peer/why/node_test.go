package why

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
)

func TestExplainNodeObject_HostIsOff(t *testing.T) {
	for want, ready := range map[string]corev1.NodeCondition{
		"may be out of date": {Type: corev1.NodeReady, Status: corev1.ConditionTrue},
		"The next step.":     {Type: corev1.NodeReady, Status: corev1.ConditionUnknown, Reason: restorestate.DownReason, Message: "The next step."},
	} {
		node := &corev1.Node{}
		node.Spec.Taints, node.Status.Conditions = []corev1.Taint{{Key: autoscaling.SuspendedTaint}}, []corev1.NodeCondition{ready}
		if got := strings.Join(explainNodeObject(node), " "); !strings.Contains(got, want) || strings.Contains(got, "is on") {
			t.Errorf("got %q, want %q and no claim that the host is on", got, want)
		}
	}
}
