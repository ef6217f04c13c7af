package cri

import (
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestCPUQuota_FollowsTheHostsSettings(t *testing.T) {
	type quotas struct{ container, pod, period int64 }
	c := containerWithResources("a", "250m", "64Mi")
	pod := &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{c, c}}}
	for name, tc := range map[string]struct {
		host Host
		want quotas
	}{
		"default":          {want: quotas{container: 25000, pod: 50000, period: 100000}},
		"shorter period":   {host: Host{QuotaPeriod: 20000}, want: quotas{container: 5000, pod: 10000, period: 20000}},
		"kernel's minimum": {host: Host{QuotaPeriod: 1000}, want: quotas{container: 1000, pod: 1000, period: 1000}},
		"disabled":         {host: Host{NoCPUQuota: true}, want: quotas{container: -1, pod: 0, period: 100000}},
	} {
		container, whole := ContainerResources(pod, &c, tc.host), tc.host.PodLimits(pod)
		got := quotas{container: container.CpuQuota, pod: whole.CPUQuota, period: container.CpuPeriod}
		if got != tc.want || int64(whole.CPUPeriod) != tc.want.period {
			t.Errorf("%s: got %+v with the pod's period %d, want %+v", name, got, whole.CPUPeriod, tc.want)
		}
	}
}
