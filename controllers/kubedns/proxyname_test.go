package kubedns

import (
	"testing"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

func TestProxyNameLabel_IsSetOnlyWhileNodedServesDNS(t *testing.T) {
	if got := plan(cidr("10.96.0.0/16"), nil).Labels[proxyNameLabel]; got != "noded" {
		t.Errorf("a new Service: got proxy name %q, want noded", got)
	}
	slice := &discoveryv1.EndpointSlice{ObjectMeta: metav1.ObjectMeta{Namespace: "kube-system", Name: "own", Labels: map[string]string{discoveryv1.LabelServiceName: name}}}
	for what, tc := range map[string]struct {
		change func(*corev1.Service)
		more   []apiruntime.Object
		want   string
	}{
		"of an earlier release":      {func(*corev1.Service) {}, nil, "noded"},
		"with a selector":            {func(s *corev1.Service) { s.Spec.Selector = map[string]string{"k8s-app": "coredns"} }, nil, ""},
		"with endpoints set by hand": {func(*corev1.Service) {}, []apiruntime.Object{slice}, ""},
		"created by the operator":    {func(s *corev1.Service) { s.Annotations = nil }, nil, ""},
		"that names a proxy already": {func(s *corev1.Service) { s.Labels[proxyNameLabel] = "other" }, nil, "other"},
	} {
		s := plan(cidr("10.96.0.0/16"), nil)
		delete(s.Labels, proxyNameLabel)
		tc.change(s)
		c := runtimetest.New(t, append(tc.more, s)...)
		if err := (&controller{client: c.Deps().Client}).hideFromOtherProxies(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		got, err := c.CoreV1().Services(s.Namespace).Get(t.Context(), name, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got := got.Labels[proxyNameLabel]; got != tc.want {
			t.Errorf("a Service %s: got proxy name %q, want %q", what, got, tc.want)
		}
	}
}
