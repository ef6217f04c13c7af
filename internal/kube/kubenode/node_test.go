package kubenode

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func TestIsReady_NeedsATrueReadyCondition(t *testing.T) {
	if IsReady(nil) || IsReady(&corev1.Node{}) {
		t.Error("got a ready Node without conditions, want it not ready")
	}
	for status, want := range map[corev1.ConditionStatus]bool{"True": true, "False": false, "Unknown": false} {
		node := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
			{Type: corev1.NodeDiskPressure, Status: corev1.ConditionTrue},
			{Type: corev1.NodeReady, Status: status},
		}}}
		if got := IsReady(node); got != want {
			t.Errorf("Ready=%s: got %v, want %v", status, got, want)
		}
	}
}
