package podgc

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	k8stesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestDelete_UnscheduledPodFailsWithoutDisruption(t *testing.T) {
	pod := &corev1.Pod{Name: "a", Namespace: "default", UID: "a", DeletionTimestamp: new(metav1.Now())}
	c := runtimetest.New(t, pod)
	ctl := &controller{client: c.Clientset, clock: c.Clock}
	if err := ctl.delete(t.Context(), plan([]*corev1.Pod{pod}, nil, nil, 0)[0]); err != nil {
		t.Fatal(err)
	}
	var got string
	for _, action := range c.Actions() {
		if patch, ok := action.(k8stesting.PatchAction); ok {
			got += string(patch.GetPatch())
		}
	}
	if want := `"status":{"phase":"Failed"}`; !strings.Contains(got, want) {
		t.Errorf("got the patch %s, want %s", got, want)
	}
}
