package deviceresources

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestMergePatch_SetsAndClears(t *testing.T) {
	one := resource.MustParse("1")
	original := &v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "u"}}
	pod := With(original, []Claim{{
		Name: "gpu", Containers: []string{"main"}, Mapped: v1.ResourceList{"cpu": one},
		PerPod: v1.ResourceList{"memory": one}, PerContainer: v1.ResourceList{"memory": one, "cpu": one},
	}})
	if Present(original) || !Present(pod) {
		t.Fatalf("got device resources in the original: %t, and in the copy: %t; want them only in the copy", Present(original), Present(pod))
	}
	for _, c := range []struct {
		pod  *v1.Pod
		want string
	}{
		{pod: With(pod, nil), want: `[]`},
		{pod: pod, want: `[{"resourceClaimName":"gpu","containers":["main"],"mapping":[{"name":"cpu","quantity":"1"}],` +
			`"overhead":[{"name":"cpu","perContainer":"1"},{"name":"memory","perPod":"1","perContainer":"1"}]}]`},
	} {
		want := `{"metadata":{"uid":"u"},"status":{"nodeAllocatableResourceClaimStatuses":` + c.want + `}}`
		if got, err := MergePatch(c.pod); err != nil || string(got) != want {
			t.Errorf("got %s and the error %v, want %s", got, err, want)
		}
	}
}
