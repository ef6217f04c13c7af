package action

import (
	"errors"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestCheckPreemption_RequiresNodeWithoutFillerPod(t *testing.T) {
	for _, c := range []struct {
		node          string
		failed, final bool
	}{{"", true, false}, {"a", true, true}, {"b", false, false}} {
		err := checkPreemption([]corev1.Pod{
			{ObjectMeta: metav1.ObjectMeta{Name: "urgent"}, Spec: corev1.PodSpec{NodeName: c.node}},
			{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "filler"}}, Spec: corev1.PodSpec{NodeName: "a"}},
		})
		if (err != nil) != c.failed || errors.Is(err, driver.ErrFinal) != c.final {
			t.Errorf("node %q: got %v, want error %v and final %v", c.node, err, c.failed, c.final)
		}
	}
}

func TestDisruptedByOtherStep_RequiresRecentDisruption(t *testing.T) {
	during := func(began, ended int64) history.Interval {
		return history.Interval{Began: time.Unix(began, 0), Ended: time.Unix(ended, 0)}
	}
	own := history.Step{Interval: history.Interval{Began: time.Unix(500, 0)}, Disruptive: true}
	for name, c := range map[string]struct {
		other history.Step
		want  bool
	}{
		"overlapping":      {history.Step{Interval: during(490, 505), Disruptive: true}, true},
		"still recovering": {history.Step{Interval: during(390, 400), Disruptive: true}, true},
		"long ago":         {history.Step{Interval: during(290, 300), Disruptive: true}, false},
		"harmless":         {history.Step{Interval: during(490, 505)}, false},
	} {
		if got := disruptedByOtherStep([]history.Step{c.other, own}, 1, during(500, 510)); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestCheckPreemption_WaitsForATerminatingHighPriorityPod(t *testing.T) {
	for _, node := range []string{"a", "b"} {
		err := checkPreemption([]corev1.Pod{
			{ObjectMeta: metav1.ObjectMeta{Name: "urgent", DeletionTimestamp: &metav1.Time{}}, Spec: corev1.PodSpec{NodeName: node}},
			{ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"app": "filler"}}, Spec: corev1.PodSpec{NodeName: "a"}},
		})
		if err == nil || errors.Is(err, driver.ErrFinal) {
			t.Errorf("node %s: got %v, want an error that is retried", node, err)
		}
	}
}
