package pods

import (
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestStep_ContainerMissingFromRuntime(t *testing.T) {
	running := v1.ContainerState{Running: &v1.ContainerStateRunning{}}
	exited := func(code int32) v1.ContainerState {
		return v1.ContainerState{Terminated: &v1.ContainerStateTerminated{ExitCode: code}}
	}
	never, onFailure := v1.RestartPolicyNever, v1.RestartPolicyOnFailure
	ephemeral := podWith(v1.RestartPolicyAlways, "b")
	ephemeral.Spec.EphemeralContainers = []v1.EphemeralContainer{{EphemeralContainerCommon: v1.EphemeralContainerCommon{Name: "a"}}}
	for _, c := range []struct {
		name    string
		pod     *v1.Pod
		state   v1.ContainerState // of container a, in the API
		sandbox bool              // with container b running
		want    Kind
	}{
		{"Never, was running", podWith(never, "a"), running, false, Cleanup},
		{"Never, init container was running", podWith(never, "i:a", "b"), running, false, Cleanup},
		{"Never, sidecar was running", podWith(never, "s:a", "b"), running, false, Cleanup},
		{"Never, not started yet", podWith(never, "a"), v1.ContainerState{Waiting: &v1.ContainerStateWaiting{}}, false, Prepare},
		{"Never, another container runs", podWith(never, "a", "b"), running, true, Wait},
		{"OnFailure, was running", podWith(onFailure, "a"), running, false, Prepare},
		{"OnFailure, had succeeded", podWith(onFailure, "a"), exited(0), false, Cleanup},
		{"OnFailure, had succeeded, another container runs", podWith(onFailure, "a", "b"), exited(0), true, Wait},
		{"OnFailure, had failed", podWith(onFailure, "a", "b"), exited(1), true, StartContainer},
		{"Always, was running", podWith(v1.RestartPolicyAlways, "a"), running, false, Prepare},
		{"ephemeral container", ephemeral, running, true, Wait},
	} {
		statuses := []v1.ContainerStatus{{Name: "a", State: c.state}}
		switch {
		case len(c.pod.Spec.InitContainers) > 0:
			c.pod.Status.InitContainerStatuses = statuses
		case len(c.pod.Spec.EphemeralContainers) > 0:
			c.pod.Status.EphemeralContainerStatuses = statuses
		default:
			c.pod.Status.ContainerStatuses = statuses
		}
		in := Input{Pod: c.pod, Now: t0}
		if c.sandbox {
			in = input(c.pod, inst("b", Running, 0, 0))
		}
		if got := Step(in); got.Kind != c.want {
			t.Errorf("%s: got %s %s, want %s", c.name, got.Kind, got.Container, c.want)
		}
	}
}
