package apiserver

import (
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"
)

func TestReconcileHardened_FlowControlAPIDisabled(t *testing.T) {
	client := fake.NewClientset()
	client.PrependReactor("*", "flowschemas", func(a clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, apierrors.NewNotFound(a.GetResource().GroupResource(), "")
	})
	if err := reconcileHardened(t.Context(), client); err != nil {
		t.Errorf("got %v, want the server to start without the FlowSchema", err)
	}
}
