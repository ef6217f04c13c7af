package resourcesum

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	apiresource "k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/component-helpers/resource"
)

func TestSums_RepeatedCallsAddTheOverheadOnce(t *testing.T) {
	memory := func(text string) v1.ResourceList {
		return v1.ResourceList{v1.ResourceMemory: apiresource.MustParse(text)}
	}
	pod := &v1.Pod{Spec: v1.PodSpec{Overhead: memory("512Mi"), Resources: &v1.ResourceRequirements{Requests: memory("1.5Gi"), Limits: memory("2.5Gi")}}}
	for call := range 2 {
		requests, limits := Requests(pod, resource.PodResourcesOptions{}), Limits(pod, resource.PodResourcesOptions{})
		if requests.Memory().Value() != 2<<30 || limits.Memory().Value() != 3<<30 {
			t.Errorf("call %d: got the request %s and the limit %s, want 2Gi and 3Gi", call+1, requests.Memory(), limits.Memory())
		}
	}
}
