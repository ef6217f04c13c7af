package status

import (
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// Operators prune exited containers with crictl.
func TestCompute_RemovedInitContainerStaysCompleted(t *testing.T) {
	for name, reported := range map[string]pods.State{"its end was reported": pods.Exited, "its end was not reported": pods.Running} {
		p := pod(v1.RestartPolicyAlways)
		p.Status = Compute(input(p, inst("i", reported, 0, 0)))
		got := Compute(input(p, inst("s", pods.Running, 0, 0), inst("a", pods.Running, 0, 0))).InitContainerStatuses[0]
		if end := got.State.Terminated; end == nil || end.ExitCode != 0 || !got.Ready {
			t.Errorf("%s: got %v, ready %v, want exit code 0 and ready", name, got.State, got.Ready)
		}
	}
}

func TestCompute_MissingContainerKeepsItsSuccessWhileThePodInitializesAgain(t *testing.T) {
	p := pod(v1.RestartPolicyOnFailure)
	p.Status = Compute(input(p, inst("i", pods.Exited, 0, 0), inst("s", pods.Running, 0, 0), inst("a", pods.Exited, 0, 0), inst("b", pods.Running, 0, 0)))
	got := Compute(input(p)).ContainerStatuses[0].State
	if got.Terminated == nil || got.Terminated.ExitCode != 0 {
		t.Errorf("got %v, want exit code 0: any other makes the container run again", got)
	}
}
