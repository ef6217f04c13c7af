package cluster

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// As in kube-scheduler, each container without requests counts with the default requests, even if another container has
// some.
func TestScoreRequests_DefaultPerContainer(t *testing.T) {
	requests := func(cpu, memory string) corev1.ResourceList {
		l := corev1.ResourceList{}
		if cpu != "" {
			l[corev1.ResourceCPU] = resource.MustParse(cpu)
		}
		if memory != "" {
			l[corev1.ResourceMemory] = resource.MustParse(memory)
		}
		return l
	}
	container := func(cpu, memory string) corev1.Container {
		return corev1.Container{Resources: corev1.ResourceRequirements{Requests: requests(cpu, memory)}}
	}
	podLevel := func(cpu, memory string) *corev1.ResourceRequirements {
		return &corev1.ResourceRequirements{Requests: requests(cpu, memory)}
	}
	for name, c := range map[string]struct {
		spec        corev1.PodSpec
		cpu, memory int64 // millicores, MiB
	}{
		"no requests":                     {corev1.PodSpec{Containers: []corev1.Container{container("", "")}}, 100, 200},
		"two containers without requests": {corev1.PodSpec{Containers: []corev1.Container{container("", ""), container("", "")}}, 200, 400},
		"one of two":                      {corev1.PodSpec{Containers: []corev1.Container{container("1", "1Gi"), container("", "")}}, 1100, 1224},
		"all":                             {corev1.PodSpec{Containers: []corev1.Container{container("1", "1Gi")}}, 1000, 1024},
		"explicit zero":                   {corev1.PodSpec{Containers: []corev1.Container{container("0", "0")}}, 0, 0},
		"init container without requests": {corev1.PodSpec{InitContainers: []corev1.Container{container("", "")}, Containers: []corev1.Container{container("50m", "1Gi")}}, 100, 1024},
		"pod-level requests":              {corev1.PodSpec{Resources: podLevel("1", ""), Containers: []corev1.Container{container("", ""), container("", "")}}, 1000, 400},
	} {
		p := NewPod(&corev1.Pod{Spec: c.spec})
		if p.ForScore.MilliCPU != c.cpu || p.ForScore.Memory>>20 != c.memory {
			t.Errorf("%s: got %dm and %d MiB, want %dm and %d MiB", name, p.ForScore.MilliCPU, p.ForScore.Memory>>20, c.cpu, c.memory)
		}
	}
}
