package status

import (
	"testing"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

func TestCompute_ClearsOnlyReleasedAddresses(t *testing.T) {
	const reported = "10.0.0.9"
	stopped := []pods.Sandbox{{ID: "sb"}}
	for name, c := range map[string]struct {
		observed          pods.Observed
		hostNetwork, done bool
		want              string
	}{
		"no sandbox after a restore":     {},
		"stopped sandbox after a reboot": {observed: pods.Observed{Sandboxes: stopped, Containers: []pods.Container{inst("a", pods.Exited, 0, 255)}}},
		"a container still runs":         {observed: pods.Observed{Sandboxes: stopped, Containers: []pods.Container{inst("a", pods.Running, 0, 0)}}, want: reported},
		"finished":                       {observed: pods.Observed{Sandboxes: stopped, Containers: []pods.Container{inst("a", pods.Exited, 0, 0)}}, done: true, want: reported},
		"host network":                   {hostNetwork: true, want: reported},
	} {
		t.Run(name, func(t *testing.T) {
			p := &v1.Pod{
				Spec:   v1.PodSpec{RestartPolicy: v1.RestartPolicyOnFailure, HostNetwork: c.hostNetwork, Containers: []v1.Container{{Name: "a"}}},
				Status: v1.PodStatus{Phase: v1.PodRunning, PodIP: reported, PodIPs: []v1.PodIP{{IP: reported}}},
			}
			got := Compute(Input{Pod: p, Observed: c.observed, Done: c.done, Now: t0})
			if got.PodIP != c.want || (len(got.PodIPs) == 0) != (c.want == "") {
				t.Errorf("got the addresses %q and %v in the phase %s, want %q", got.PodIP, got.PodIPs, got.Phase, c.want)
			}
		})
	}
}
