package kube

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"
)

func TestFollower_IgnoresResync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := informers.NewSharedInformerFactory(fake.NewClientset(&networkingv1.NetworkPolicy{ObjectMeta: metav1.ObjectMeta{Name: "a"}}), time.Minute)
		var calls atomic.Int64
		count := func(*networkingv1.NetworkPolicy) { calls.Add(1) }
		if err := addHandlers(&Follower{}, networkingv1.Resource("networkpolicies"), shared.Networking().V1().NetworkPolicies().Informer(), count, count); err != nil {
			t.Fatal(err)
		}
		shared.Start(t.Context().Done())
		time.Sleep(5 * time.Minute)
		if got := calls.Load(); got != 1 {
			t.Errorf("an unchanged policy was processed %d times, want once", got)
		}
	})
}
