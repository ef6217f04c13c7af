package nodeagent

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

// An API server may see a pod's binding later than the node does.
func TestObjects_RetriedDuringAuthorizationLag(t *testing.T) {
	for name, refusal := range map[string]error{
		"authorizer": apierrors.NewForbidden(v1.Resource("configmaps"), "c", errors.New("no relationship found between node 'n' and this object")),
		"admission":  fmt.Errorf("token: %w", apierrors.NewNotFound(v1.Resource("pod"), "p")),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				c := fake.NewClientset(&v1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "c"}})
				lag := time.Second
				c.PrependReactor("get", "configmaps", func(ktesting.Action) (bool, runtime.Object, error) {
					return time.Since(began) < lag, nil, refusal
				})
				if _, err := newObjects(c, nil).ConfigMap(t.Context(), "a", "c"); err != nil {
					t.Errorf("lag of 1s: got %v, want success", err)
				}
				began, lag = time.Now(), time.Hour
				if _, err := newObjects(c, nil).ConfigMap(t.Context(), "a", "c"); !errors.Is(err, refusal) || time.Since(began) > 3*time.Second {
					t.Errorf("permanent denial: got %v after %s, want the denial within 3s", err, time.Since(began))
				}
			})
		})
	}
	calls := 0
	missing := apierrors.NewNotFound(v1.Resource("configmaps"), "c")
	if err := retryOnAuthorizationLag(t.Context(), func() error { calls++; return missing }); !errors.Is(err, missing) || calls != 1 {
		t.Errorf("missing object: got %d requests and %v, want 1 request and NotFound", calls, err)
	}
}

// The clock is simulated, so the waits are exact.
func TestRetryOnAuthorizationLag_WaitsInProportionToTheLag(t *testing.T) {
	refusal := apierrors.NewForbidden(v1.Resource("persistentvolumes"), "v", errors.New("no relationship found"))
	for lag := time.Millisecond; lag < maxAuthorizationLag; lag += lag / 2 {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			err := retryOnAuthorizationLag(t.Context(), func() error {
				if time.Since(began) < lag {
					return refusal
				}
				return nil
			})
			if got, most := time.Since(began), 2*lag+5*time.Millisecond; err != nil || got > most {
				t.Errorf("lag of %v: got %v after %v, want success within %v", lag, err, got, most)
			}
		})
	}
}
