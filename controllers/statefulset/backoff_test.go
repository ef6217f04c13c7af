package statefulset

import (
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestRejectedPods_AreReplacedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := runtimetest.New(t, newSet(1))
		start(t, c)
		rejected := 0
		for end := time.Now().Add(20 * time.Second); time.Now().Before(end); <-time.After(200 * time.Millisecond) {
			for _, p := range pods(t, c) {
				if p.Status.Phase == corev1.PodFailed {
					continue
				}
				p.Status.Phase = corev1.PodFailed
				if _, err := c.CoreV1().Pods(p.Namespace).UpdateStatus(t.Context(), &p, metav1.UpdateOptions{}); err != nil {
					t.Fatal(err)
				}
				rejected++
			}
		}
		if rejected != 6 {
			t.Errorf("got %d pods in 20 s, want 6", rejected)
		}
	})
}
