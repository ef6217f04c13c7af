package controlplane

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func TestAComponentIsAsHealthyAsItsDuties(t *testing.T) {
	well := []peer.DutyStatus{{Name: deciders, Healthy: true}, {Name: "store-space"}, {Name: "scheduler", Healthy: true}, {Name: "controller/job", Healthy: true}}
	all := func(string) bool { return true }
	jobs := func(duty string) bool { return strings.HasPrefix(duty, "controller/") }
	if err := firstSick(well, jobs); err != nil {
		t.Error(err)
	}
	if err := firstSick(well, all); err == nil || err.Error() != "store-space: not healthy" {
		t.Error(err)
	}
	if err := firstSick([]peer.DutyStatus{{Name: deciders, LastError: "refused"}}, jobs); err == nil || !strings.Contains(err.Error(), "refused") {
		t.Errorf("the controllers' parent task failed: got %v, want its error", err)
	}
}

func TestWhatANodeRunsShortOf(t *testing.T) {
	n := &corev1.Node{Status: corev1.NodeStatus{Conditions: []corev1.NodeCondition{
		{Type: corev1.NodeReady, Status: corev1.ConditionTrue},
		{Type: corev1.NodeMemoryPressure, Status: corev1.ConditionFalse},
		{Type: corev1.NodeDiskPressure, Status: corev1.ConditionTrue, Message: "1 MiB free"},
	}}}
	if s := nodeShort(n); len(s) != 1 || s["DiskPressure"] != "1 MiB free" {
		t.Errorf("got %v, want only DiskPressure with its message", s)
	}
}
