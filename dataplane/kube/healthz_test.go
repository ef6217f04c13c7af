package kube

import (
	"errors"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

type fakeProxy struct{ err error }

func (s fakeProxy) Healthy() error   { return s.err }
func (fakeProxy) Updated() time.Time { return time.Unix(0, 0).UTC() }

func TestHealthz_RuleAndNodeStates(t *testing.T) {
	for name, c := range map[string]struct {
		rules          error
		node           *corev1.Node
		healthz, livez int
	}{
		"node not known": {nil, nil, 200, 200},
		"cordoned":       {nil, &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: corev1.TaintNodeUnschedulable}}}}, 200, 200},
		"scaled down":    {nil, &corev1.Node{Spec: corev1.NodeSpec{Taints: []corev1.Taint{{Key: toBeDeletedTaint}}}}, 503, 200},
		"deleted":        {nil, &corev1.Node{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &metav1.Time{}}}, 503, 200},
		"stuck":          {errors.New("service of a tenant"), &corev1.Node{}, 503, 503},
	} {
		for path, want := range map[string]int{"/healthz": c.healthz, "/livez": c.livez} {
			w := httptest.NewRecorder()
			Healthz(fakeProxy{c.rules}, func() *corev1.Node { return c.node }).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			if body := w.Body.String(); w.Code != want || !strings.Contains(body, `"lastUpdated":"1970`) || strings.Contains(body, "tenant") {
				t.Errorf("%s: %s gave %d %s, want %d", name, path, w.Code, body, want)
			}
		}
	}
}
