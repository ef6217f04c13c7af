package status

import (
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestCompute_LastStateSurvivesRemovalOfTheOldContainer(t *testing.T) {
	p := pod(v1.RestartPolicyAlways)
	crashed, running := inst("a", pods.Exited, 0, 0), inst("a", pods.Running, 0, 0)
	crashed.ID, crashed.ExitCode, running.Attempt = "old", 3, 1
	p.Status = Compute(input(p, running, crashed))
	if got := Compute(input(p, running)).ContainerStatuses[0].LastTerminationState.Terminated; got == nil || got.ExitCode != 3 {
		t.Errorf("got the last state %v, want exit code 3", got)
	}
}

func TestCompute_HostNetworkPodHasItsIPBeforeItsSandbox(t *testing.T) {
	for hostNetwork, want := range map[bool]string{true: "192.0.2.1", false: ""} {
		p := pod(v1.RestartPolicyAlways)
		p.Spec.HostNetwork = hostNetwork
		if got := Compute(Input{Pod: p, HostIPs: []string{"192.0.2.1"}}).PodIP; got != want {
			t.Errorf("hostNetwork %v: got the pod IP %q, want %q", hostNetwork, got, want)
		}
	}
}
