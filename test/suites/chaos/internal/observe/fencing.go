package observe

import (
	"context"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// sampleFencings reads both taints and events: a taint can come and go between two samples, and an event can be lost.
func (o *Observer) sampleFencings(ctx context.Context) error {
	nodes, err := o.driver.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	events, err := o.driver.API.CoreV1().Events(metav1.NamespaceDefault).List(ctx, metav1.ListOptions{FieldSelector: "reason=NodeFenced"})
	if err != nil {
		return err
	}
	for _, node := range nodes.Items {
		for _, taint := range node.Spec.Taints {
			if taint.Key == corev1.TaintNodeOutOfService && taint.TimeAdded != nil {
				o.recordFencing(node.Name, taint.TimeAdded.Time)
			}
		}
	}
	for _, event := range events.Items {
		o.recordFencing(event.InvolvedObject.Name, event.LastTimestamp.Time)
	}
	return nil
}

// sameFencingWithin is less than the time between two fencings of one node, which is at least a lease and its margin.
const sameFencingWithin = 5 * time.Second

func (o *Observer) recordFencing(node string, at time.Time) {
	if at.Before(o.created) {
		return // It belongs to an earlier run on the same fleet.
	}
	host := o.driver.HostNumber(node)
	o.recorder.WithHistory(func(h *history.History) {
		if !slices.ContainsFunc(h.Fencings, func(f history.Fencing) bool { return f.Host == host && f.At.Sub(at).Abs() < sameFencingWithin }) {
			h.Fencings = append(h.Fencings, history.Fencing{Host: host, At: at})
		}
	})
}
