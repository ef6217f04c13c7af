package eviction

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestOverLimit_EphemeralStorage(t *testing.T) {
	size := func(s string) *resource.Quantity { q := resource.MustParse(s); return &q }
	scratch := func(e v1.EmptyDirVolumeSource) v1.Volume {
		return v1.Volume{Name: "scratch", VolumeSource: v1.VolumeSource{EmptyDir: &e}}
	}
	container := func(name, limit string) v1.Container {
		c := v1.Container{Name: name}
		if limit != "" {
			c.Resources.Limits = v1.ResourceList{v1.ResourceEphemeralStorage: resource.MustParse(limit)}
		}
		return c
	}
	always, priority := v1.ContainerRestartPolicyAlways, int32(2_000_001_000)
	sidecar := container("sidecar", "10Mi")
	sidecar.RestartPolicy = &always
	for name, c := range map[string]struct {
		spec v1.PodSpec
		use  Disk
		want string
	}{
		"emptyDir over its sizeLimit": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{SizeLimit: size("10Mi")})}, Containers: []v1.Container{container("a", "")}},
			Disk{Volumes: map[string]int64{"scratch": 10<<20 + 1}}, `Usage of EmptyDir volume "scratch" exceeds the limit "10Mi". `},
		"emptyDir exactly at its sizeLimit": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{SizeLimit: size("10Mi")})}}, Disk{Volumes: map[string]int64{"scratch": 10 << 20}}, ""},
		"memory-backed emptyDir is ignored": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{SizeLimit: size("10Mi"), Medium: v1.StorageMediumMemory})}}, Disk{Volumes: map[string]int64{"scratch": 11 << 20}}, ""},
		"sizeLimit 0 means unlimited": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{SizeLimit: size("0")})}}, Disk{Volumes: map[string]int64{"scratch": 1 << 40}}, ""},
		"not measured yet": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{SizeLimit: size("1")})}, Containers: []v1.Container{container("a", "1")}}, Disk{}, ""},
		"container over its limit": {
			v1.PodSpec{Containers: []v1.Container{container("a", "10Mi"), container("b", "1Gi")}}, Disk{Containers: map[string]int64{"a": 11 << 20, "b": 11 << 20}},
			`Container a exceeded its local ephemeral storage limit "10Mi". `},
		"sidecar over its limit": {
			v1.PodSpec{InitContainers: []v1.Container{sidecar}, Containers: []v1.Container{container("b", "1Gi")}}, Disk{Containers: map[string]int64{"sidecar": 11 << 20}},
			`Container sidecar exceeded its local ephemeral storage limit "10Mi". `},
		"pod total over the limit": {
			v1.PodSpec{Volumes: []v1.Volume{scratch(v1.EmptyDirVolumeSource{})}, Containers: []v1.Container{container("a", "10Mi")}},
			Disk{Volumes: map[string]int64{"scratch": 6 << 20}, Containers: map[string]int64{"a": 5 << 20}},
			"Pod ephemeral local storage usage exceeds the total limit of containers 10Mi. "},
		"critical pod is exempt": {
			v1.PodSpec{Priority: &priority, Containers: []v1.Container{container("a", "10Mi")}}, Disk{Containers: map[string]int64{"a": 11 << 20}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := OverLimit(&v1.Pod{Spec: c.spec}, c.use); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
