package node

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

func TestLease_IntervalFollowsGracePeriod(t *testing.T) {
	for _, c := range []struct {
		grace    string
		failures int // consecutive renewals that fail
		want     time.Duration
	}{
		{"", 0, 10 * time.Second}, // the control plane publishes no grace period
		{"15s", 0, 10 * time.Second},
		{"40s", 0, 20 * time.Second},
		{"1h0m0s", 0, 20 * time.Second},
		{"40s", 2, 22 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			api := fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Annotations: map[string]string{controllerManagedAttachAnnotation: "true", lostAfterAnnotation: c.grace},
				Labels: map[string]string{v1.LabelHostname: "n1"}}})
			var mu sync.Mutex
			last, longest, failures := time.Now(), time.Duration(0), c.failures
			api.PrependReactor("update", "leases", func(ktesting.Action) (bool, runtime.Object, error) {
				mu.Lock()
				defer mu.Unlock()
				if failures--; failures >= 0 {
					return true, nil, errors.New("lost")
				}
				last, longest = time.Now(), max(longest, time.Since(last))
				return false, nil, nil
			})
			run(t, manager(t, api, &runtimeFake{}, func() error { return nil }))
			time.Sleep(time.Minute)
			mu.Lock()
			defer mu.Unlock()
			if longest != c.want {
				t.Errorf("grace %q, %d failures: got a longest gap of %v, want %v", c.grace, c.failures, longest, c.want)
			}
		})
	}
}

func TestRegister_AddsGracePeriodAnnotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := fake.NewClientset()
		m := manager(t, api, &runtimeFake{}, func() error { return nil })
		old := m.wanted()
		delete(old.Annotations, lostAfterAnnotation)
		if err := api.Tracker().Add(old); err != nil {
			t.Fatal(err)
		}
		run(t, m)
		eventually(t, m, api, "asking", func(n *v1.Node) bool { _, ok := n.Annotations[lostAfterAnnotation]; return ok })
	})
}
