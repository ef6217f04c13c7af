package status

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestNodeStatus_PressureConditions(t *testing.T) {
	n := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
		{Type: corev1.NodeReady, Status: corev1.ConditionTrue},
		{Type: corev1.NodeMemoryPressure, Status: corev1.ConditionFalse},
		{Type: corev1.NodeDiskPressure, Status: corev1.ConditionTrue, Message: "1 MiB free"},
	}}}
	if s := nodeShort(n); len(s) != 1 || s["DiskPressure"] != "1 MiB free" {
		t.Errorf("got %v, want only DiskPressure with its message", s)
	}
}
