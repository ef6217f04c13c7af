package cri

import (
	"testing"

	v1 "k8s.io/api/core/v1"
)

// containerd refuses a privileged container unless the sandbox configuration that comes with it is privileged.
func TestSandboxConfig_PrivilegedEphemeralContainer(t *testing.T) {
	for _, privileged := range []bool{false, true} {
		debug := v1.EphemeralContainerCommon{Name: "debug", SecurityContext: &v1.SecurityContext{Privileged: &privileged}}
		pod := &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "app"}}, EphemeralContainers: []v1.EphemeralContainer{{EphemeralContainerCommon: debug}}}}
		if got := SandboxConfig(pod, SandboxOptions{}).Linux.SecurityContext.Privileged; got != privileged {
			t.Errorf("got privileged = %v, want %v", got, privileged)
		}
	}
}

func TestSandboxConfig_ResourcesAndOverhead(t *testing.T) {
	c := v1.Container{Resources: v1.ResourceRequirements{Requests: list("500m", "64Mi"), Limits: list("1", "128Mi")}}
	linux := SandboxConfig(&v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{c, c}, Overhead: list("250m", "32Mi")}}, SandboxOptions{}).Linux
	if r := linux.Resources; r.GetCpuShares() != 1024 || r.GetCpuQuota() != 200000 || r.GetCpuPeriod() != 100000 || r.GetMemoryLimitInBytes() != 256<<20 {
		t.Errorf("got the resources %v, want 1024 shares, 2 CPUs and 256 MiB", r)
	}
	if r := linux.Overhead; r.GetCpuShares() != 256 || r.GetCpuQuota() != 25000 || r.GetMemoryLimitInBytes() != 32<<20 {
		t.Errorf("got the overhead %v, want 256 shares, 0.25 CPUs and 32 MiB", r)
	}
}
