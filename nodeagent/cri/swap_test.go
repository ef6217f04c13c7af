package cri

import (
	"strconv"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestSwapLimit_OnlyBurstable(t *testing.T) {
	requesting := v1.Container{Resources: v1.ResourceRequirements{Requests: list("100m", "1Gi")}}
	limited := Host{V2: true, LimitsSwap: true, Memory: 8 << 30, Swap: 2 << 30}
	for name, c := range map[string]struct {
		host       Host
		spec       v1.PodSpec
		first, pod int64
	}{
		"an eighth of the memory":  {limited, v1.PodSpec{Containers: []v1.Container{requesting, requesting}}, 256 << 20, 512 << 20},
		"its request is its limit": {limited, v1.PodSpec{Containers: []v1.Container{containerWithResources("a", "1", "1Gi"), requesting}}, 0, 256 << 20},
		"no request":               {limited, v1.PodSpec{Containers: []v1.Container{{}, requesting}}, 0, 256 << 20},
		"Guaranteed":               {limited, v1.PodSpec{Containers: []v1.Container{containerWithResources("a", "1", "1Gi")}}, 0, 0},
		"Guaranteed as a whole": {limited, v1.PodSpec{Containers: []v1.Container{requesting},
			Resources: &v1.ResourceRequirements{Requests: list("1", "2Gi"), Limits: list("1", "2Gi")}}, 0, 0},
		"BestEffort": {limited, v1.PodSpec{Containers: []v1.Container{{}}}, 0, 0},
		"critical":   {limited, v1.PodSpec{Priority: new(int32(systemCriticalPriority)), Containers: []v1.Container{requesting}}, 0, 0},
		"by default": {Host{V2: true, LimitsSwap: true, Memory: 8 << 30}, v1.PodSpec{Containers: []v1.Container{requesting}}, 0, 0},
	} {
		pod := &v1.Pod{Spec: c.spec}
		first := ContainerResources(pod, &pod.Spec.Containers[0], c.host).Unified["memory.swap.max"]
		if all := c.host.PodLimits(pod).SwapBytes; first != strconv.FormatInt(c.first, 10) || all != c.pod {
			t.Errorf("%s: the first container may swap %q and the pod %d, want %d and %d", name, first, all, c.first, c.pod)
		}
	}
	// The runtime fails to start a container that sets a cgroup file that the kernel lacks.
	if got, ok := ContainerResources(&v1.Pod{}, &requesting, Host{V2: true}).Unified["memory.swap.max"]; ok {
		t.Errorf("got memory.swap.max %q without swap accounting, want it unset", got)
	}
}
