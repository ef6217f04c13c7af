package apiserver

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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

func TestReconcileHardenedUntilDone_OutlastsAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, overloadEnd := fake.NewClientset(), time.Now().Add(10*time.Minute)
		client.PrependReactor("get", "clusterroles", func(clienttesting.Action) (bool, runtime.Object, error) {
			if time.Now().After(overloadEnd) {
				return false, nil, nil
			}
			time.Sleep(time.Minute)
			return true, nil, apierrors.NewTimeoutError("the store is too slow", 0)
		})
		reconcileHardenedUntilDone(t.Context(), client)
		if _, err := client.RbacV1().ClusterRoleBindings().Get(t.Context(), admincredential.Group, metav1.GetOptions{}); err != nil {
			t.Errorf("the admin binding: got %v, want it to be written after the overload", err)
		}
	})
}

func TestReconcileHardenedUntilDone_BlocksUntilTheServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		client.PrependReactor("create", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewServiceUnavailable("the webhook is down")
		})
		const uptime = 3 * time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), uptime)
		defer cancel()
		start := time.Now()
		reconcileHardenedUntilDone(ctx, client)
		if got := time.Since(start); got != uptime {
			t.Errorf("returned after %v, want %v", got, uptime)
		}
	})
}
