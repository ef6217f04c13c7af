package horizontalpodautoscaler

import (
	"reflect"
	"testing"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
)

func TestBehavior_MissingRulesUseDefaults(t *testing.T) {
	var hpa autoscalingv2.HorizontalPodAutoscaler
	wantUp, wantDown := behavior(&hpa)
	empty := &autoscalingv2.HPAScalingRules{}
	for _, partial := range []*autoscalingv2.HorizontalPodAutoscalerBehavior{{}, {ScaleUp: empty}, {ScaleDown: empty}} {
		hpa.Spec.Behavior = partial
		if up, down := behavior(&hpa); !reflect.DeepEqual(up, wantUp) || !reflect.DeepEqual(down, wantDown) {
			t.Errorf("%v: got %+v and %+v, want %+v and %+v", partial, up, down, wantUp, wantDown)
		}
	}
}
