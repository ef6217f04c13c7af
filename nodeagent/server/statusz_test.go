package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	statuszv1beta1 "k8s.io/apiserver/pkg/server/statusz/api/v1beta1"
)

func TestStatusz_TextForThoseWithPermission(t *testing.T) {
	n := newNode(t)
	n.allowed["monitor/get/statusz"] = true
	if code, body := n.do(n.as("monitor", n.ca), http.MethodGet, "/statusz"); code != http.StatusOK || !strings.Contains(body, "Go version: "+runtime.Version()) {
		t.Errorf("got %d %q, want the Go version", code, body)
	}
	if code, _ := n.do(n.as("someone", n.ca), http.MethodGet, "/statusz"); code != http.StatusForbidden {
		t.Errorf("without permission: got %d, want 403", code)
	}
}

func TestStatusz_JSONListsServedPaths(t *testing.T) {
	n := newNode(t)
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/statusz", nil)
	r.Header.Set("Accept", "application/json;v=v1beta1;g=config.k8s.io;as=Statusz")
	n.srv.mux.ServeHTTP(w, r)
	var got statuszv1beta1.Statusz
	if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || got.APIVersion != "config.k8s.io/v1beta1" || got.StartTime.IsZero() || len(got.Paths) == 0 {
		t.Fatalf("got %s and %v, want a Statusz", w.Body, err)
	}
	for _, path := range got.Paths {
		if code, _ := n.do(n.apiserver(), http.MethodGet, path); code != http.StatusOK {
			t.Errorf("%s: got %d, want 200", path, code)
		}
	}
}
