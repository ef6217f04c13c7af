package node

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

// advanceTime advances the time in a synctest bubble.
func advanceTime(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestManager_UnknownNodeIsReportedReadyWithoutAWatchEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := fake.NewClientset()
		var conflict atomic.Bool
		api.PrependReactor("update", "leases", func(ktesting.Action) (bool, runtime.Object, error) {
			return conflict.Swap(false), nil, apierrors.NewConflict(v1.Resource("leases"), "n1", errors.New("another cluster's version"))
		})
		run(t, manager(t, api, &runtimeFake{}, nil))
		advanceTime(time.Minute)
		nodes := api.CoreV1().Nodes()
		n, err := nodes.Get(t.Context(), "n1", metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		condition(&n.Status, v1.NodeReady).Status = v1.ConditionUnknown
		if _, err := nodes.UpdateStatus(t.Context(), n, metav1.UpdateOptions{}); err != nil {
			t.Fatal(err)
		}
		conflict.Store(true)
		advanceTime(35 * time.Second)
		if n, err = nodes.Get(t.Context(), "n1", metav1.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		if got, _ := ready(n); got != v1.ConditionTrue {
			t.Errorf("Ready is %s, want True", got)
		}
	})
}

func TestManager_FailedRenewalDoesNotRewriteAnUnchangedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := fake.NewClientset()
		var overloaded atomic.Bool
		api.PrependReactor("update", "leases", func(ktesting.Action) (bool, runtime.Object, error) {
			return overloaded.Swap(false), nil, apierrors.NewTooManyRequests("busy", 1)
		})
		run(t, manager(t, api, &runtimeFake{}, nil))
		advanceTime(time.Minute)
		api.ClearActions()
		overloaded.Store(true)
		advanceTime(35 * time.Second)
		var verbs []string
		for _, action := range api.Actions() {
			if action.GetResource().Resource == "nodes" {
				verbs = append(verbs, action.GetVerb())
			}
		}
		if len(verbs) != 1 || verbs[0] != "get" {
			t.Errorf("got the requests %v for the Node, want one get", verbs)
		}
	})
}

func TestManager_SlowNodeReadDoesNotDelayTheNextRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := fake.NewClientset()
		var overloaded, slow atomic.Bool
		renewals := make(chan time.Time, 100)
		api.PrependReactor("update", "leases", func(ktesting.Action) (bool, runtime.Object, error) {
			if overloaded.Swap(false) {
				slow.Store(true)
				return true, nil, apierrors.NewTooManyRequests("busy", 1)
			}
			if slow.Load() {
				renewals <- time.Now()
			}
			return false, nil, nil
		})
		api.PrependReactor("get", "nodes", func(ktesting.Action) (bool, runtime.Object, error) {
			if slow.Load() {
				<-time.After(4 * time.Second)
			}
			return false, nil, nil
		})
		run(t, manager(t, api, &runtimeFake{}, nil))
		advanceTime(time.Minute)
		overloaded.Store(true)
		first := <-renewals
		if gap := (<-renewals).Sub(first); gap != renewEvery {
			t.Errorf("the next renewal came after %s, want %s", gap, renewEvery)
		}
	})
}

func TestManager_LastingLeaseFailureIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := fake.NewClientset()
		var down atomic.Bool
		api.PrependReactor("*", "leases", func(ktesting.Action) (bool, runtime.Object, error) {
			return down.Load(), nil, errors.New("no route to host")
		})
		m := manager(t, api, &runtimeFake{}, nil)
		run(t, m)
		advanceTime(time.Minute)
		for i, step := range []struct {
			down    bool
			lasts   time.Duration
			problem bool
		}{{true, 15 * time.Second, false}, {true, time.Minute, true}, {false, 2 * time.Second, false}} {
			down.Store(step.down)
			advanceTime(step.lasts)
			if err := m.HeartbeatProblem(); (err != nil) != step.problem || err != nil && !strings.Contains(err.Error(), "no route to host") {
				t.Errorf("step %d: got %v, want a problem: %v", i, err, step.problem)
			}
		}
	})
}

func TestManager_RenewalClearsManagedFieldsUnlessApplied(t *testing.T) {
	type entries = []metav1.ManagedFieldsEntry
	own := metav1.ManagedFieldsEntry{Manager: "noded", Operation: metav1.ManagedFieldsOperationUpdate}
	applied := metav1.ManagedFieldsEntry{Manager: "kubectl", Operation: metav1.ManagedFieldsOperationApply}
	for name, c := range map[string]struct{ stored, want entries }{
		"tracked": {entries{own}, entries{{}}},
		"cleared": {nil, nil},
		"applied": {entries{own, applied}, entries{own, applied}},
	} {
		api := fake.NewClientset()
		api.PrependReactor("update", "leases", func(a ktesting.Action) (bool, runtime.Object, error) {
			return true, a.(ktesting.UpdateAction).GetObject(), nil
		})
		sent, err := manager(t, api, &runtimeFake{}, nil).renew(t.Context(), &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: "n1", ManagedFields: c.stored}})
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Equal(sent.ManagedFields, c.want) {
			t.Errorf("%s: got the managed fields %v in the request, want %v", name, sent.ManagedFields, c.want)
		}
	}
}

func TestManager_LeaseOwnerFollowsAReplacedNode(t *testing.T) {
	m := manager(t, fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "newer"}}), &runtimeFake{}, nil)
	if err := m.register(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.Told(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", UID: "restored"}})
	lease, err := m.renew(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := lease.OwnerReferences[0].UID; got != "restored" {
		t.Errorf("the Lease's owner is %s, want restored", got)
	}
}
