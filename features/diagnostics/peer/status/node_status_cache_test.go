package status

import (
	"fmt"
	"reflect"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_CachedNodeStatusShowsEveryChange(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		var cache nodeStatusCache
		var nodes [3]*corev1.Node
		for version := range 20 {
			i := version
			if i >= len(nodes) {
				i = rapid.IntRange(0, len(nodes)-1).Draw(t, "node")
			}
			ready := rapid.SampledFrom([]corev1.ConditionStatus{corev1.ConditionTrue, corev1.ConditionFalse}).Draw(t, "ready")
			nodes[i] = &corev1.Node{
				ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("node-", i), ResourceVersion: fmt.Sprint(version)},
				Status:     corev1.NodeStatus{Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: ready}}},
			}
			listed := nodes[:min(version+1, len(nodes))]
			got := cache.get(listed)
			for j, node := range listed {
				if want := nodeStatus(node); !reflect.DeepEqual(got[j], want) {
					t.Fatalf("got %+v, want %+v", got[j], want)
				}
			}
		}
	})
}
