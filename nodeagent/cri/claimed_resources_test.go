package cri

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

// podSharingAClaim returns a pod whose containers a and b share a claim of one CPU, 200 MiB of memory and 4 MiB of huge
// pages. The claim's overhead is 40 MiB for the pod and 10 MiB for each container. Container c does not use it.
func podSharingAClaim(resources v1.ResourceRequirements, podLevel *v1.ResourceRequirements) *v1.Pod {
	quantity := func(s string) *resource.Quantity { return new(resource.MustParse(s)) }
	pod := &v1.Pod{Spec: v1.PodSpec{Resources: podLevel}}
	for _, name := range []string{"a", "b", "c"} {
		pod.Spec.Containers = append(pod.Spec.Containers, v1.Container{Name: name, Resources: *resources.DeepCopy()})
	}
	pod.Status.NodeAllocatableResourceClaimStatuses = []v1.NodeAllocatableResourceClaimStatus{{
		Containers: []string{"a", "b"},
		Mapping: []v1.NodeAllocatableMappedResources{
			{Name: v1.ResourceCPU, Quantity: quantity("1")}, {Name: v1.ResourceMemory, Quantity: quantity("200Mi")}, {Name: "hugepages-2Mi", Quantity: quantity("4Mi")},
		},
		Overhead: []v1.NodeAllocatableOverheadResources{{Name: v1.ResourceMemory, PerPod: quantity("40Mi"), PerContainer: quantity("10Mi")}},
	}}
	return pod
}

func TestContainerResources_IncludeClaims(t *testing.T) {
	type values struct {
		shares, quota, memoryMiB, hugeMiB, oomScore int64
		throttled                                   bool
	}
	limited := v1.ResourceRequirements{Requests: list("250m", "50Mi"), Limits: list("500m", "100Mi")}
	unlimited := v1.ResourceRequirements{Requests: list("250m", "50Mi")}
	podLevel := &v1.ResourceRequirements{Limits: list("3", "800Mi")}
	podLevel.Limits["hugepages-2Mi"] = resource.MustParse("8Mi")
	for name, c := range map[string]struct {
		resources v1.ResourceRequirements
		podLevel  *v1.ResourceRequirements
		container int
		want      values
	}{
		"own limits":       {resources: limited, want: values{shares: 256, quota: 150000, memoryMiB: 350, hugeMiB: 4, oomScore: 820, throttled: true}},
		"without a claim":  {resources: limited, container: 2, want: values{shares: 256, quota: 50000, memoryMiB: 100, oomScore: 950, throttled: true}},
		"no limits":        {resources: unlimited, want: values{shares: 256, hugeMiB: 4, oomScore: 820, throttled: true}},
		"pod-level limits": {resources: limited, podLevel: podLevel, want: values{shares: 256, quota: 150000, memoryMiB: 350, hugeMiB: 8, oomScore: 820, throttled: true}},
		"inherited limits": {resources: unlimited, podLevel: podLevel, want: values{shares: 256, quota: 300000, memoryMiB: 800, hugeMiB: 8, oomScore: 820, throttled: true}},
		"requests equal to limits": {resources: v1.ResourceRequirements{Requests: list("", "100Mi"), Limits: list("500m", "100Mi")},
			want: values{shares: 512, quota: 150000, memoryMiB: 350, hugeMiB: 4, oomScore: 770}},
	} {
		pod := podSharingAClaim(c.resources, c.podLevel)
		pod.Status.QOSClass = v1.PodQOSBurstable
		for range 2 { // A call must not modify the pod.
			r := ContainerResources(pod, &pod.Spec.Containers[c.container], Host{Memory: 1000 << 20, HugePages: []int64{2 << 20}, V2: true, Throttle: 0.5})
			got := values{shares: r.CpuShares, quota: r.CpuQuota, memoryMiB: r.MemoryLimitInBytes >> 20, hugeMiB: int64(r.HugepageLimits[0].Limit >> 20),
				oomScore: r.OomScoreAdj, throttled: r.Unified["memory.high"] != ""}
			if got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
		}
	}
}

func TestPodLimits_CountASharedClaimOnce(t *testing.T) {
	pod := podSharingAClaim(v1.ResourceRequirements{Requests: list("250m", "50Mi"), Limits: list("500m", "100Mi")}, nil)
	want := cgroups.Limits{CPUShares: 1792, CPUQuota: 250000, CPUPeriod: quotaPeriod, MemoryBytes: 560 << 20}
	if got := PodLimits(pod); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
