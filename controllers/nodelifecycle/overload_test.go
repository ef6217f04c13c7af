package nodelifecycle

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/tools/record"
	clocktesting "k8s.io/utils/clock/testing"
)

func TestWatchSilence_WaitsLongerWhileHeartbeatsAreLate(t *testing.T) {
	for _, tc := range []struct {
		name     string
		nodes    int
		interval int // seconds between the renewals of the other nodes
		until    int // when they stop renewing
		want     int // when the silent node is marked
	}{
		{"punctual renewals", 100, 20, 1000, 40},
		{"all nodes fail", 100, 20, 0, 40},
		{"a few slow nodes", 10, 30, 1000, 40},
		{"lasting overload", 100, 30, 1000, 120},
		{"short overload", 100, 30, 40, 66},
	} {
		node := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "silent"}}
		node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}}
		clock := clocktesting.NewFakeClock(time.Now())
		c := &controller{client: fake.NewClientset(node), clock: clock, pulse: newPulse(clock), grace: 40 * time.Second,
			log: slog.New(slog.DiscardHandler), events: &record.FakeRecorder{}}
		second := 0
		for ; second < 1000; second++ {
			for i := range tc.nodes {
				if second <= tc.until && second%tc.interval == i%2*9 {
					c.pulse.lease(&coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(i)}, Spec: coordinationv1.LeaseSpec{RenewTime: new(metav1.NewMicroTime(clock.Now()))}})
				}
			}
			if _, err := c.watchSilence(t.Context(), &node); err != nil {
				t.Fatal(err)
			}
			if readiness(node) == corev1.ConditionUnknown {
				break
			}
			clock.Step(time.Second)
		}
		if second != tc.want {
			t.Errorf("%s: the node was marked after %d s, want %d s", tc.name, second, tc.want)
		}
	}
}
