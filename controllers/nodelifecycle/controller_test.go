package nodelifecycle

import (
	"maps"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
)

func TestANodeThatAsksIsToldTheGraceOnce(t *testing.T) {
	told := map[string]string{lostAfterAnnotation: "40s"}
	for _, c := range []struct {
		has, want map[string]string
		writes    int
	}{
		{nil, nil, 0},
		{map[string]string{lostAfterAnnotation: ""}, told, 1},
		{map[string]string{lostAfterAnnotation: "1h0m0s"}, told, 1},
		{told, told, 0},
	} {
		n := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n", Annotations: c.has}}
		api := fake.NewClientset(n)
		if err := (&controller{client: api, grace: 40 * time.Second}).tellGrace(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		writes := len(api.Actions())
		got, err := api.CoreV1().Nodes().Get(t.Context(), "n", metav1.GetOptions{})
		if err != nil || !maps.Equal(got.Annotations, c.want) || writes != c.writes {
			t.Errorf("of %v: %v after %d writes: %v", c.has, got.Annotations, writes, err)
		}
	}
}
