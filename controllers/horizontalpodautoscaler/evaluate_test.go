package horizontalpodautoscaler

import (
	"testing"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/resource"
)

func TestObjectMetric_TypeSelectsTheTarget(t *testing.T) {
	for targetType, want := range map[autoscalingv2.MetricTargetType]int32{autoscalingv2.ValueMetricType: 4, autoscalingv2.AverageValueMetricType: 3} {
		t.Run(string(targetType), func(t *testing.T) {
			r := newRig(t, 2, "10 10", newScaler(1, 10, autoscalingv2.MetricSpec{
				Type: autoscalingv2.ObjectMetricSourceType,
				Object: &autoscalingv2.ObjectMetricSource{
					Metric: autoscalingv2.MetricIdentifier{Name: "requests"},
					Target: autoscalingv2.MetricTarget{Type: targetType, Value: new(resource.MustParse("30")), AverageValue: new(resource.MustParse("20"))},
				},
			}))
			r.metrics.external = 60_000
			r.look(want)
		})
	}
}
