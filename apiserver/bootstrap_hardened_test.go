package apiserver

import (
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/internal/admincredential"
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

func TestReconcileHardened_FailureLeavesAdminGroupUnbound(t *testing.T) {
	client := fake.NewClientset()
	client.PrependReactor("create", "flowschemas", func(clienttesting.Action) (bool, runtime.Object, error) {
		return true, nil, apierrors.NewServiceUnavailable("the webhook is down")
	})
	if err := reconcileHardened(t.Context(), client); !apierrors.IsServiceUnavailable(err) {
		t.Fatalf("got %v, want the webhook's error", err)
	}
	if _, err := client.RbacV1().ClusterRoleBindings().Get(t.Context(), admincredential.Group, metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("the admin binding: got %v, want NotFound", err)
	}
}
