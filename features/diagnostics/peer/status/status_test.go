package status

import (
	"slices"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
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

func TestNodeStatus_CriticalProblemOfAReadyNodeIsAWarning(t *testing.T) {
	n := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
		{Type: corev1.NodeReady, Status: corev1.ConditionTrue, Reason: kubenode.ReasonCriticalProblem, Message: "volume-missing: gone"},
	}}}
	n.Name = "a"
	warnings := peer.Status{Ready: true, Nodes: []peer.NodeStatus{nodeStatus(n)}}.BasicWarnings()
	want := health.New(health.NodeCriticalProblem, "a", "node a reports volume-missing: gone")
	if !slices.Contains(warnings, want) {
		t.Errorf("got %+v, want %+v among them", warnings, want)
	}
}
