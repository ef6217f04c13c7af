package pods

import (
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

func TestStep_SidecarIsLeftAloneDuringTheLastPreStop(t *testing.T) {
	for _, c := range []struct {
		name    string
		policy  v1.RestartPolicy
		sidecar State
		other   bool // another main container goes on
		want    Kind
	}{
		{"failed liveness probe", v1.RestartPolicyNever, Running, false, Wait},
		{"exited", v1.RestartPolicyNever, Exited, false, Wait},
		{"another container goes on", v1.RestartPolicyNever, Exited, true, StartContainer},
		{"the container restarts", v1.RestartPolicyOnFailure, Running, false, StopContainers},
	} {
		in := input(podWith(c.policy, "s:s", "a"), inst("s", c.sidecar, 0, 1), inst("a", Running, 0, 0))
		if c.other {
			in = input(podWith(c.policy, "s:s", "a", "b"), append(in.Containers, inst("b", Running, 0, 0))...)
		}
		in.Probes = map[string]Probe{"a0": {Started: true, LivenessFailed: true}, "s0": {Started: true, LivenessFailed: true}}
		in.Stopping, in.Restarting = map[string]time.Time{"a0": in.Now.Add(time.Minute)}, map[string]bool{"a0": true}
		if got := Step(in).Kind; got != c.want || in.Finishing() != (c.want == Wait) {
			t.Errorf("%s: got %s and finishing %v, want %s", c.name, got, in.Finishing(), c.want)
		}
	}
}
