package workloads

import (
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestRecord_WarningDatesFromTheFirstTrouble(t *testing.T) {
	w := workload{Object: &metav1.ObjectMeta{Namespace: "shop", Name: "web"}, kind: kindDaemonSet, desired: 1}
	began := time.Date(2027, 1, 9, 7, 0, 0, 0, time.UTC)
	var r record
	for minute := range startingChecks + 2 {
		r = r.next(w, troubledPods{}, began.Add(time.Duration(minute)*time.Minute))
	}
	if r.Warning == nil || !r.Warning.Since.Equal(began) {
		t.Errorf("got %+v, want a warning since %v", r.Warning, began)
	}
}
