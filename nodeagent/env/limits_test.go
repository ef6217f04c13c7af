package env

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// A program that sizes itself by its limit must see the pod-level limit, if there is one, instead of the node's memory.
func TestResource_FallsBackToPodLimit(t *testing.T) {
	list := func(memory string) v1.ResourceList {
		return v1.ResourceList{v1.ResourceMemory: resource.MustParse(memory), "hugepages-2Mi": resource.MustParse("8Mi")}
	}
	for name, c := range map[string]struct {
		pod       *v1.ResourceRequirements
		container v1.ResourceList
		resource  string
		want      string
	}{
		"pod limit":              {&v1.ResourceRequirements{Limits: list("64Mi")}, nil, "limits.memory", "64"},
		"container limit":        {&v1.ResourceRequirements{Limits: list("64Mi")}, list("32Mi"), "limits.memory", "32"},
		"node allocatable":       {&v1.ResourceRequirements{}, nil, "limits.memory", "1024"},
		"no huge pages":          {nil, nil, "limits.hugepages-2Mi", "0"},
		"its own huge pages":     {nil, list("32Mi"), "limits.hugepages-2Mi", "8"},
		"no pod-level resources": {nil, nil, "limits.memory", "1024"},
	} {
		pod := &v1.Pod{Spec: v1.PodSpec{Resources: c.pod, Containers: []v1.Container{{Name: "c", Resources: v1.ResourceRequirements{Limits: c.container}}}}}
		ref := &v1.ResourceFieldSelector{Resource: c.resource, Divisor: resource.MustParse("1Mi")}
		if got, err := Resource(pod, &pod.Spec.Containers[0], ref, list("1Gi")); got != c.want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, c.want)
		}
	}
}
