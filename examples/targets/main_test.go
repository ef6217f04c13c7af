package main

import (
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/examples/internal/podclient"
)

var apiResponses = map[string]string{
	"/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes": `{"endpoints": [{"addresses": ["192.0.2.1"]}, {"addresses": ["192.0.2.2"]}], "ports": [{"port": 6443}]}`,
	"/api/v1/nodes": `{"items": [{"metadata": {"name": "new"}}, {"metadata": {"name": "n"}, "status": {"daemonEndpoints": {"kubeletEndpoint": {"Port": 10250}},
		"addresses": [{"type": "Hostname", "address": "n"}, {"type": "InternalIP", "address": "2001:db8::1"}, {"type": "InternalIP", "address": "192.0.2.1"}]}}]}`,
}

func TestHandler_TargetsAndErrors(t *testing.T) {
	cluster := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer good" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		_, _ = io.WriteString(w, apiResponses[r.URL.Path])
	}))
	defer cluster.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cluster.Certificate().Raw}))
	account := t.TempDir()
	handler := apiClient{podclient.Client{URL: cluster.URL, ServiceAccountDir: account}}.handler()
	// All cases share one handler, so it has to reread the files. A failure must not yield an empty list, which would
	// stop all scraping.
	for _, c := range []struct {
		token, authority, path string
		status                 int
		want                   string
	}{
		{"good", authority, "/peers", 200, `[{"targets":["192.0.2.1:6443"]},{"targets":["192.0.2.2:6443"]}]`},
		{"ended", authority, "/nodes", 502, "401 Unauthorized"},
		{"good", "", "/nodes", 502, "unknown authority"},
		{"good", authority, "/nodes", 200, `[{"targets":["[2001:db8::1]:10250"],"labels":{"node":"n"}}]`},
	} {
		for name, text := range map[string]string{"token": c.token, "ca.crt": c.authority} {
			if err := os.WriteFile(filepath.Join(account, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		got := httptest.NewRecorder()
		handler.ServeHTTP(got, httptest.NewRequest(http.MethodGet, c.path, nil))
		if got.Code != c.status || !strings.Contains(got.Body.String(), c.want) {
			t.Errorf("%s: %d %s, want %d %s", c.path, got.Code, got.Body, c.status, c.want)
		}
	}
}
