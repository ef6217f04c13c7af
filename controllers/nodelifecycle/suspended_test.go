package nodelifecycle

import (
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/machine"
)

func TestSwitchedOffHosts_DoNotDelayEvictionsFromAFailedNode(t *testing.T) {
	withReadiness := func(status corev1.ConditionStatus) *corev1.Node {
		return &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: status}}}}
	}
	for _, key := range []string{autoscaling.SuspendedTaint, machine.PoweredOffTaint} {
		off := withReadiness(corev1.ConditionUnknown)
		off.Spec.Taints = []corev1.Taint{{Key: key, Effect: corev1.TaintEffectNoSchedule}}
		zones, _ := survey([]*corev1.Node{withReadiness(corev1.ConditionTrue), withReadiness(corev1.ConditionUnknown), off, off, off})
		if got := zones[zoneOf(off)].interval(); got != evictionInterval {
			t.Errorf("%s: got the eviction interval %v, want %v", key, got, evictionInterval)
		}
		if _, _, waits := taints(off, func() bool { return false }, false, time.Now()); waits {
			t.Errorf("%s: the node waits for the rate limit, want it exempt", key)
		}
	}
}
