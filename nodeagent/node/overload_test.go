package node

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	coordinationclient "k8s.io/client-go/kubernetes/typed/coordination/v1"
	ktesting "k8s.io/client-go/testing"
)

func apiWithDefaultGrace() *fake.Clientset {
	return fake.NewClientset(&v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Annotations: map[string]string{lostAfterAnnotation: "40s"}}})
}

func TestManager_RefusedWritesBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := apiWithDefaultGrace()
		var refusing atomic.Bool
		api.PrependReactor("*", "*", func(a ktesting.Action) (bool, runtime.Object, error) {
			return refusing.Load() && a.GetVerb() != "get", nil, apierrors.NewForbidden(a.GetResource().GroupResource(), "n1", errors.New("policy"))
		})
		m := manager(t, api, &runtimeFake{}, nil)
		run(t, m)
		advanceTime(time.Minute)
		refusing.Store(true)
		advanceTime(2 * tellEvery)
		api.ClearActions()
		advanceTime(200 * time.Second)
		got := map[string]int{}
		for _, a := range api.Actions() {
			got[a.GetResource().Resource]++
		}
		if got["leases"] < 10 || got["leases"] > 12 || got["nodes"] == 0 || got["nodes"] > 5 {
			t.Errorf("got the requests %v in 200s, want 10 to 12 for leases and 1 to 5 for nodes", got)
		}
		refusing.Store(false)
		if advanceTime(20 * time.Second); m.HeartbeatProblem() != nil {
			t.Errorf("got %v, want a renewed Lease", m.HeartbeatProblem())
		}
	})
}

// hangingWebhookAPI delays Lease updates like a webhook that fails open after its default timeout.
type hangingWebhookAPI struct{ kubernetes.Interface }

func (a hangingWebhookAPI) CoordinationV1() coordinationclient.CoordinationV1Interface {
	return hangingWebhookGroup{a.Interface.CoordinationV1()}
}

type hangingWebhookGroup struct {
	coordinationclient.CoordinationV1Interface
}

func (g hangingWebhookGroup) Leases(namespace string) coordinationclient.LeaseInterface {
	return hangingWebhookLeases{g.CoordinationV1Interface.Leases(namespace)}
}

type hangingWebhookLeases struct {
	coordinationclient.LeaseInterface
}

func (l hangingWebhookLeases) Update(ctx context.Context, lease *coordinationv1.Lease, o metav1.UpdateOptions) (*coordinationv1.Lease, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(10 * time.Second):
		return l.LeaseInterface.Update(ctx, lease, o)
	}
}

func TestManager_RenewsDespiteAHangingWebhook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := apiWithDefaultGrace()
		m := manager(t, api, &runtimeFake{}, nil)
		var renewals atomic.Int64
		m.cfg.Client, m.cfg.LeaseRenewed = hangingWebhookAPI{api}, func(string) { renewals.Add(1) }
		run(t, m)
		if advanceTime(200 * time.Second); renewals.Load() != 10 {
			t.Errorf("got %d renewals in 200s, want 10", renewals.Load())
		}
	})
}

func TestManager_RepairsALostNodeAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := manager(t, fake.NewClientset(), &runtimeFake{}, nil)
		run(t, m)
		advanceTime(time.Second)
		lost := m.Node().DeepCopy()
		*condition(&lost.Status, v1.NodeReady) = v1.NodeCondition{Type: v1.NodeReady, Status: v1.ConditionUnknown, Reason: "NodeStatusUnknown"}
		m.Told(lost)
		synctest.Wait()
		if got, _ := ready(m.Node()); got != v1.ConditionTrue {
			t.Errorf("Ready is %s, want True", got)
		}
	})
}
