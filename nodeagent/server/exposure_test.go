package server

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAnonymousRequests_NoProfilesOrCheckpoints(t *testing.T) {
	n := newNode(t)
	for path, method := range map[string]string{
		"/debug/pprof/":                http.MethodGet,
		"/debug/pprof/heap":            http.MethodGet,
		"/checkpoint/default/web/main": http.MethodPost,
	} {
		health, api := httptest.NewRecorder(), httptest.NewRecorder()
		n.srv.HealthHandler().ServeHTTP(health, httptest.NewRequest(method, path, nil))
		n.srv.Handler().ServeHTTP(api, httptest.NewRequest(method, path, nil))
		if health.Code != http.StatusNotFound || api.Code != http.StatusUnauthorized {
			t.Errorf("%s %s: got %d from the health port and %d from the API, want 404 and 401", method, path, health.Code, api.Code)
		}
	}
}

func TestMetrics_RequestPathIsNotALabel(t *testing.T) {
	const path = "path-from-the-client"
	n := newNode(t)
	n.allowed["apiserver/get/metrics"] = true
	if code, _ := n.do(n.apiserver(), http.MethodGet, "/"+path); code != http.StatusNotFound {
		t.Fatalf("got status %d for an unknown path, want 404", code)
	}
	if code, body := n.do(n.apiserver(), http.MethodGet, "/metrics"); code != http.StatusOK || strings.Contains(body, path) {
		t.Errorf("got status %d and these metrics, want 200 and no %q:\n%s", code, path, body)
	}
}
