package status

import (
	"fmt"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestCompute_TerminationMessagesShareOneLimit(t *testing.T) {
	for containers, want := range map[int]int{1: 4096, 12: 1024} {
		in := Input{Pod: &v1.Pod{}, Done: true}
		for i := range containers {
			name := fmt.Sprint("c", i)
			in.Pod.Spec.Containers = append(in.Pod.Spec.Containers, v1.Container{Name: name})
			in.Observed.Containers = append(in.Observed.Containers, pods.Container{ID: name, Name: name, State: pods.Exited, Message: strings.Repeat("x", 4096)})
		}
		for _, s := range Compute(in).ContainerStatuses {
			if got := len(s.State.Terminated.Message); got != want {
				t.Errorf("%d containers: %s has a message of %d bytes, want %d", containers, s.Name, got, want)
			}
		}
	}
}

// JSON encoding replaces invalid bytes, so the stored status would never match the node's, and the node would resend it
// forever.
func TestCompute_TerminationMessageIsValidUTF8(t *testing.T) {
	in := Input{Pod: &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "c"}}}}, Done: true,
		Observed: pods.Observed{Containers: []pods.Container{{ID: "c", Name: "c", State: pods.Exited, Message: "\xa4rger"}}}}
	if got := Compute(in).ContainerStatuses[0].State.Terminated.Message; got != "rger" {
		t.Errorf("got %q, want rger", got)
	}
}
