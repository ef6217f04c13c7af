package restic

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestServer_AbortsWhenOneRequestKeepsFailing(t *testing.T) {
	for want, fail := range map[string]http.HandlerFunc{
		"no route to host": func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no route to host", http.StatusBadGateway) },
		"interrupted":      func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "10") },
	} {
		synctest.Test(t, func(t *testing.T) {
			var aborted error
			s := newServer(nil, nil, func(err error) { aborted = err })
			get := func(path string, handler http.HandlerFunc) {
				s.handler = handler
				s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil))
			}
			succeed := func(http.ResponseWriter, *http.Request) {}
			get("/data/a", fail)
			get("/data/a", succeed)
			time.Sleep(retryLimit)
			if get("/data/a", fail); aborted != nil {
				t.Fatalf("got %v, want a success to reset the limit", aborted)
			}
			time.Sleep(retryLimit)
			get("/data/b", succeed)
			if get("/data/a", fail); aborted == nil || !strings.Contains(aborted.Error(), want) {
				t.Errorf("got %v, want %q", aborted, want)
			}
		})
	}
}

func TestServer_DoesNotDeleteFailedUploads(t *testing.T) {
	disconnected, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{t.Context(), disconnected} {
		s := newServer(nil, nil, func(err error) { t.Errorf("got %v, want no abort", err) })
		send := func(ctx context.Context, method string, status int) (forwarded bool) {
			s.handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { forwarded = true; w.WriteHeader(status) })
			s.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, method, "/index/a", nil))
			return forwarded
		}
		send(ctx, http.MethodPost, http.StatusBadGateway)
		if send(t.Context(), http.MethodDelete, http.StatusForbidden) {
			t.Error("got a deletion after a failed upload, want none")
		}
		send(t.Context(), http.MethodPost, http.StatusOK)
		if !send(t.Context(), http.MethodDelete, http.StatusOK) {
			t.Error("got no deletion after a successful upload, want the one that a prune needs")
		}
	}
}

func TestFind_SkipsOldAndBrokenPrograms(t *testing.T) {
	var paths []string
	for _, script := range []string{"echo GLIBC_2.34 not found; exit 1", "echo restic 0.14.0", "echo restic 1.0.0"} {
		path := filepath.Join(t.TempDir(), "restic")
		if err := os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
		paths = append(paths, path)
	}
	if got, err := find(paths...); got != paths[2] {
		t.Errorf("got %q, %v, want %q", got, err, paths[2])
	}
	_, err := find(paths[:2]...)
	for _, want := range []string{"GLIBC_2.34", "0.14.0", "install restic"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
