package server

import (
	"net/http"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// Logs come from the container instance that the pod status refers to, as shown by `kubectl describe pod`.
func TestContainerLogs_MatchPodStatus(t *testing.T) {
	const exited, running, created = runtimeapi.ContainerState_CONTAINER_EXITED, runtimeapi.ContainerState_CONTAINER_RUNNING, runtimeapi.ContainerState_CONTAINER_CREATED
	terminated := func(id string) v1.ContainerState {
		return v1.ContainerState{Terminated: &v1.ContainerStateTerminated{ContainerID: "containerd://" + id}}
	}
	waiting := func(reason string) v1.ContainerState {
		return v1.ContainerState{Waiting: &v1.ContainerStateWaiting{Reason: reason}}
	}
	runs := v1.ContainerState{Running: &v1.ContainerStateRunning{}}
	const none, starts = "400 previous terminated container", "400 is waiting to start: RunContainerError"
	for name, c := range map[string]struct {
		runs           []runtimeapi.ContainerState // r0, r1, …
		now, last      v1.ContainerState
		logs, previous string
	}{
		"runs for the first time":         {[]runtimeapi.ContainerState{running}, runs, v1.ContainerState{}, "r0", none},
		"runs again":                      {[]runtimeapi.ContainerState{exited, running}, runs, terminated("r0"), "r1", "r0"},
		"crashed once, waits":             {[]runtimeapi.ContainerState{exited}, waiting("CrashLoopBackOff"), terminated("r0"), "r0", "r0"},
		"crashed twice, waits":            {[]runtimeapi.ContainerState{exited, exited}, waiting("CrashLoopBackOff"), terminated("r1"), "r1", "r1"},
		"terminated":                      {[]runtimeapi.ContainerState{exited}, terminated("r0"), v1.ContainerState{}, "r0", none},
		"terminated after a restart":      {[]runtimeapi.ContainerState{exited, exited}, terminated("r1"), terminated("r0"), "r1", "r0"},
		"crashed, and cannot start again": {[]runtimeapi.ContainerState{exited, created}, waiting("RunContainerError"), terminated("r0"), "r0", "r0"},
		"never started":                   {[]runtimeapi.ContainerState{created}, waiting("RunContainerError"), v1.ContainerState{}, starts, none},
		"previous instance was removed":   {[]runtimeapi.ContainerState{running}, runs, terminated("gone"), "r0", none},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.pods.pod.Spec.Containers = append(n.pods.pod.Spec.Containers, v1.Container{Name: "c"})
			n.pods.pod.Status.ContainerStatuses = append(n.pods.pod.Status.ContainerStatuses, v1.ContainerStatus{Name: "c", State: c.now, LastTerminationState: c.last})
			for i, state := range c.runs {
				id := "r" + string(rune('0'+i))
				n.container(id, "c", state, int64(i+1), id)
				if state == created {
					n.rt.logs[id] = n.dir + "/none" // the log file does not exist until the container starts
				}
			}
			for query, want := range map[string]string{"": c.logs, "?previous=true": c.previous} {
				code, body := n.do(n.apiserver(), http.MethodGet, "/containerLogs/default/web/c"+query)
				status, text, refused := strings.Cut(want, " ")
				body = strings.TrimSpace(body)
				if !refused && (code != 200 || body != want) || refused && (status != "400" || code != 400 || !strings.Contains(body, text)) {
					t.Errorf("%q: %d %q, want %s", query, code, body, want)
				}
			}
		})
	}
}
