package cri

import (
	"fmt"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// containerWithResources returns a container whose requests and limits are both cpu and mem.
func containerWithResources(name, cpu, mem string) v1.Container {
	return v1.Container{Name: name, Resources: v1.ResourceRequirements{Requests: list(cpu, mem), Limits: list(cpu, mem)}}
}

func sidecar(name, cpu, mem string) v1.Container {
	c := containerWithResources(name, cpu, mem)
	c.RestartPolicy = ptr(v1.ContainerRestartPolicyAlways)
	return c
}

// The pod's limits cover all containers that run concurrently, so no container hits the pod's limit before its own.
func TestPodLimits_CoverConcurrentContainers(t *testing.T) {
	unlimited := containerWithResources("u", "100m", "10Mi")
	unlimited.Resources.Limits = nil
	whole := &v1.ResourceRequirements{Requests: list("1", ""), Limits: list("2", "300Mi")}
	for name, c := range map[string]struct {
		spec v1.PodSpec
		want cgroups.Limits
	}{
		"main containers": {v1.PodSpec{Containers: []v1.Container{containerWithResources("a", "500m", "64Mi"), containerWithResources("b", "500m", "64Mi")}},
			cgroups.Limits{CPUShares: 1024, CPUQuota: 100000, MemoryBytes: 128 << 20}},
		"init container larger than the main containers": {v1.PodSpec{InitContainers: []v1.Container{containerWithResources("i", "2", "64Mi")}, Containers: []v1.Container{containerWithResources("a", "500m", "64Mi"), containerWithResources("b", "500m", "64Mi")}},
			cgroups.Limits{CPUShares: 2048, CPUQuota: 200000, MemoryBytes: 128 << 20}},
		"a sidecar beside a later init container": {v1.PodSpec{InitContainers: []v1.Container{sidecar("s", "1", "100Mi"), containerWithResources("i", "1", "100Mi")}, Containers: []v1.Container{containerWithResources("a", "100m", "20Mi")}},
			cgroups.Limits{CPUShares: 2048, CPUQuota: 200000, MemoryBytes: 200 << 20}},
		"a sidecar after an init container": {v1.PodSpec{InitContainers: []v1.Container{containerWithResources("i", "1", "100Mi"), sidecar("s", "1", "100Mi")}, Containers: []v1.Container{containerWithResources("a", "100m", "20Mi")}},
			cgroups.Limits{CPUShares: 1126, CPUQuota: 110000, MemoryBytes: 120 << 20}},
		"one without limits": {v1.PodSpec{Containers: []v1.Container{containerWithResources("a", "500m", "64Mi"), unlimited}}, cgroups.Limits{CPUShares: 614}},
		"limits of the pod as a whole": {v1.PodSpec{Resources: whole, Containers: []v1.Container{unlimited}},
			cgroups.Limits{CPUShares: 1024, CPUQuota: 200000, MemoryBytes: 300 << 20}},
		"overhead": {v1.PodSpec{Overhead: list("100m", "10Mi"), Containers: []v1.Container{containerWithResources("a", "500m", "64Mi")}},
			cgroups.Limits{CPUShares: 614, CPUQuota: 60000, MemoryBytes: 74 << 20}},
		"overhead without requests": {v1.PodSpec{Overhead: list("100m", "10Mi"), Containers: []v1.Container{{}}}, cgroups.Limits{CPUShares: 2}},
	} {
		c.want.CPUPeriod = quotaPeriod
		if got := PodLimits(&v1.Pod{Spec: c.spec}); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

// The OOM killer must not choose a sidecar before the main containers, however small its request.
func TestOOMScore_SidecarsAreNotKilledFirst(t *testing.T) {
	const gi = 1 << 30
	p := &v1.Pod{Spec: v1.PodSpec{InitContainers: []v1.Container{containerWithResources("i", "", "10Mi"), sidecar("s", "", "10Mi")}, Containers: []v1.Container{containerWithResources("a", "", "1Gi"), containerWithResources("b", "", "2Gi")}}}
	check := func(want ...int64) {
		t.Helper()
		for i, c := range append(append([]v1.Container{}, p.Spec.InitContainers...), p.Spec.Containers...) {
			if got := OOMScore(p, &c, 10*gi); got != want[i] {
				t.Errorf("score of %s: %d, want %d", c.Name, got, want[i])
			}
		}
	}
	check(999, 900, 900, 800)
	p.Spec.Resources = &v1.ResourceRequirements{Requests: v1.ResourceList{v1.ResourceMemory: resource.MustParse("7Gi")}}
	// The 4 GiB minus 10 MiB that no container requests is split equally among the four.
	check(900, 801, 801, 701)
	p.Spec.Resources, p.Spec.Priority = nil, ptr(int32(2000000000))
	p.Spec.PriorityClassName = "system-cluster-critical"
	check(999, 900, 900, 800)
	p.Spec.PriorityClassName = "system-node-critical"
	check(-997, -997, -997, -997)
}

// A container gets huge pages only if it requests them. On cgroup v2, an OOM kill applies to the whole container.
func TestContainerResources_HugePagesAndOOMKill(t *testing.T) {
	huge := func(s string) v1.ResourceRequirements {
		return v1.ResourceRequirements{Limits: v1.ResourceList{"hugepages-2Mi": resource.MustParse(s)}}
	}
	own, none, whole := v1.Container{Resources: huge("4Mi")}, v1.Container{}, huge("8Mi")
	for _, c := range []struct {
		pod  *v1.ResourceRequirements
		c    v1.Container
		v2   bool
		want string
	}{
		{nil, none, false, "2MB=0 1GB=0"}, {nil, own, false, "2MB=4194304 1GB=0"}, {&whole, none, true, "2MB=8388608 1GB=0"}, {&whole, own, true, "2MB=4194304 1GB=0"},
	} {
		r := ContainerResources(&v1.Pod{Spec: v1.PodSpec{Resources: c.pod, Containers: []v1.Container{c.c}}}, &c.c, Host{Memory: 1 << 30, HugePages: []int64{2 << 20, 1 << 30}, V2: c.v2})
		var got []string
		for _, l := range r.HugepageLimits {
			got = append(got, fmt.Sprintf("%s=%d", l.PageSize, l.Limit))
		}
		if s := strings.Join(got, " "); s != c.want {
			t.Errorf("huge pages %s, want %s", s, c.want)
		}
		if whole := r.Unified["memory.oom.group"] == "1"; whole != c.v2 {
			t.Errorf("cgroup v2 %v: %v", c.v2, r.Unified)
		}
	}
}
