package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestSystemLogs_CanBeDisabled(t *testing.T) {
	cfg := newNode(t).srv.cfg
	for disabled, want := range map[bool]int{false: http.StatusOK, true: http.StatusNotFound} {
		cfg.DisableSystemLogs = disabled
		s, err := New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		if s.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/logs/", nil)); w.Code != want {
			t.Errorf("disabled = %t: got %d, want %d", disabled, w.Code, want)
		}
	}
}
