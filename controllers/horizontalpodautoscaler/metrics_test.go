package horizontalpodautoscaler

import (
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	discoveryfake "k8s.io/client-go/discovery/fake"
	"k8s.io/client-go/rest"
	clienttesting "k8s.io/client-go/testing"
	"k8s.io/utils/clock"
)

func TestObjectMetric_StaysInTheAutoscalersNamespace(t *testing.T) {
	const api = "custom.metrics.k8s.io/v1beta2"
	paths := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths <- r.URL.Path
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"apiVersion":%q,"kind":"MetricValueList","items":[{"value":"7"}]}`, api)
	}))
	defer server.Close()
	mapper := meta.NewDefaultRESTMapper([]schema.GroupVersion{corev1.SchemeGroupVersion})
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Namespace"), meta.RESTScopeRoot)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Node"), meta.RESTScopeRoot)
	mapper.Add(corev1.SchemeGroupVersion.WithKind("Service"), meta.RESTScopeNamespace)
	m, err := NewMetrics(&rest.Config{Host: server.URL}, &discoveryfake.FakeDiscovery{Fake: &clienttesting.Fake{Resources: []*metav1.APIResourceList{{GroupVersion: api}}}}, mapper)
	if err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[string]string{
		"Namespace": "/namespaces/shop/metrics/queue",
		"Service":   "/namespaces/shop/services/other/queue",
		"Node":      "/namespaces/shop/nodes/other/queue",
	} {
		got, err := m.Object(t.Context(), "shop", autoscalingv2.CrossVersionObjectReference{APIVersion: "v1", Kind: kind, Name: "other"}, autoscalingv2.MetricIdentifier{Name: "queue"})
		if err != nil || got != 7000 {
			t.Fatalf("%s: got %d, %v, want 7000", kind, got, err)
		}
		if got := <-paths; got != "/apis/"+api+want {
			t.Errorf("%s: got path %s, want it to end in %s", kind, got, want)
		}
	}
}

func TestHugeMetric_ScalesUp(t *testing.T) {
	if got := proposeWhole(3, 3, milliValue(resource.MustParse("1e30")), 1, false, tolerances{}); got != math.MaxInt32 {
		t.Errorf("got %d replicas, want %d", got, math.MaxInt32)
	}
}

func TestUtilization_OfATinyRequestIsExact(t *testing.T) {
	longAgo := metav1.NewTime(time.Now().Add(-time.Hour))
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "p"},
		Spec:       corev1.PodSpec{Containers: []corev1.Container{{Resources: corev1.ResourceRequirements{Requests: corev1.ResourceList{"cpu": resource.MustParse("3m")}}}}},
		Status:     corev1.PodStatus{Phase: corev1.PodRunning, StartTime: &longAgo, Conditions: []corev1.PodCondition{{Type: corev1.PodReady, Status: corev1.ConditionTrue}}},
	}
	c := &controller{clock: clock.RealClock{}, metrics: &fakeMetrics{samples: map[string]sample{"p": {value: 3}}}}
	n, value, _, err := c.proposeResource(t.Context(), corev1.ResourceCPU, "", cpu(50).Resource.Target, target{current: 1, pods: []*corev1.Pod{pod}}, tolerances{})
	if err != nil {
		t.Fatal(err)
	}
	if n != 2 || *value.AverageUtilization != 100 || value.AverageValue.String() != "3m" {
		t.Errorf("got %d replicas at %d%% and %v, want 2 at 100%% and 3m", n, *value.AverageUtilization, value.AverageValue)
	}
}
