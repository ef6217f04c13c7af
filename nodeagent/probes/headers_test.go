package probes

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

func TestOnce_HeadersReplaceTheDefaults(t *testing.T) {
	seen := make(chan http.Header, 1)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { seen <- r.Header }))
	defer s.Close()
	ip, port := hostPort(t, s.Listener.Addr().String())
	for _, c := range []struct {
		name        string
		given, want []string
	}{
		{"Accept", nil, []string{"*/*"}},
		{"Accept", []string{""}, nil},
		{"accept", []string{"text/html", "application/json"}, []string{"text/html", "application/json"}},
		{"User-Agent", []string{""}, nil},
		{"User-Agent", []string{"mine"}, []string{"mine"}},
	} {
		get := &v1.HTTPGetAction{Port: intstr.FromInt32(int32(port))}
		for _, v := range c.given {
			get.HTTPHeaders = append(get.HTTPHeaders, v1.HTTPHeader{Name: c.name, Value: v})
		}
		if res, msg := Once(t.Context(), nil, &v1.Probe{TimeoutSeconds: 30, ProbeHandler: v1.ProbeHandler{HTTPGet: get}}, Target{PodIP: ip, Container: &v1.Container{}}); res != Success {
			t.Fatal(msg)
		}
		if got := (<-seen).Values(c.name); !slices.Equal(got, c.want) {
			t.Errorf("%s %q: got %q, want %q", c.name, c.given, got, c.want)
		}
	}
}

func TestOnce_TruncatedBodyIsAFailure(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") }))
	defer s.Close()
	ip, port := hostPort(t, s.Listener.Addr().String())
	p := &v1.Probe{TimeoutSeconds: 30, ProbeHandler: v1.ProbeHandler{HTTPGet: &v1.HTTPGetAction{Port: intstr.FromInt32(int32(port))}}}
	if got, msg := Once(t.Context(), nil, p, Target{PodIP: ip, Container: &v1.Container{}}); got != Failure {
		t.Errorf("got %v (%s), want a failure", got, msg)
	}
}
