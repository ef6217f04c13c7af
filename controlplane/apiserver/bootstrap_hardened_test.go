package apiserver

import (
	"context"
	"errors"
	"log"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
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

func TestReconcileHardenedWithRetries_GivesUpOnlyAfterLastingRejections(t *testing.T) {
	timeout, throttled := apierrors.NewTimeoutError("the store is too slow", 0), apierrors.NewTooManyRequests("try again later", 1)
	rejected := apierrors.NewInternalError(errors.New("failed calling webhook"))
	for _, c := range []struct {
		name string
		// In the first ten minutes, reads of roles take delay and then return the replies in turn. nil is a success.
		delay   time.Duration
		replies []error
		want    error
	}{
		{"slow replies", 2 * time.Minute, []error{nil}, nil},
		{"timeouts", time.Minute, []error{timeout}, nil},
		{"reads that time out in the store", time.Minute, []error{apierrors.NewServiceUnavailable("the store did not answer in time")}, nil},
		{"throttling", 0, []error{throttled}, nil},
		{"other errors between timeouts", time.Minute, []error{rejected, timeout}, nil},
		{"a failing webhook", 0, []error{rejected}, rejected},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, start, reads := fake.NewClientset(), time.Now(), 0
				client.PrependReactor("get", "clusterroles", func(clienttesting.Action) (bool, runtime.Object, error) {
					if time.Since(start) > 10*time.Minute {
						return false, nil, nil
					}
					time.Sleep(c.delay)
					reply := c.replies[reads%len(c.replies)]
					reads++
					return reply != nil, nil, reply
				})
				if err := reconcileHardenedWithRetries(t.Context(), client); !errors.Is(err, c.want) {
					t.Fatalf("got %v, want %v", err, c.want)
				}
				if after := time.Since(start); c.want != nil && after != maxRejectionTime {
					t.Errorf("gave up after %v, want %v", after, maxRejectionTime)
				}
				_, err := client.RbacV1().ClusterRoleBindings().Get(t.Context(), admincredential.Group, metav1.GetOptions{})
				if got, want := err == nil, c.want == nil; got != want {
					t.Errorf("the admin binding exists: got %t, want %t", got, want)
				}
			})
		})
	}
}

func TestReconcileHardenedWithRetries_EndsWithoutErrorWhenTheServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		client.PrependReactor("*", "*", func(clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewTimeoutError("the store is too slow", 0)
		})
		const uptime = 3 * time.Minute
		ctx, cancel := context.WithTimeout(t.Context(), uptime)
		defer cancel()
		start := time.Now()
		if err := reconcileHardenedWithRetries(ctx, client); err != nil || time.Since(start) != uptime {
			t.Errorf("got %v after %v, want no error after %v", err, time.Since(start), uptime)
		}
	})
}

func TestReconcileHardenedWithRetries_LogsARejectionOnceBeforeGivingUp(t *testing.T) {
	var logged strings.Builder
	defer log.SetFlags(log.Flags()) // slog.SetDefault also redirects package log
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.NewTextHandler(&logged, nil)))
	synctest.Test(t, func(t *testing.T) {
		client := fake.NewClientset()
		client.PrependReactor("create", "clusterroles", func(a clienttesting.Action) (bool, runtime.Object, error) {
			return true, nil, apierrors.NewForbidden(a.GetResource().GroupResource(), "", errors.New("denied by no-roles"))
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*bootstrapGracePeriod)
		defer cancel()
		if err := reconcileHardenedWithRetries(ctx, client); err != nil {
			t.Fatal(err)
		}
	})
	if got := strings.Count(logged.String(), "denied by no-roles"); got != 1 {
		t.Errorf("the reason was logged %d times, want once:\n%s", got, &logged)
	}
}
