package main

import (
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/examples/internal/podclient"
)

const ingresses = `{"items": [
	{"metadata": {"namespace": "shop", "name": "refused"}, "spec": {"tls": [{}]}},
	{"metadata": {"namespace": "shop", "name": "tls", "resourceVersion": "7"}, "spec": {"ingressClassName": "traefik", "tls": [{"secretName": "s"}]}},
	{"metadata": {"namespace": "shop", "name": "plain"}, "spec": {}},
	{"metadata": {"namespace": "shop", "name": "other-class"}, "spec": {"ingressClassName": "nginx", "tls": [{}]}},
	{"metadata": {"namespace": "shop", "name": "old-class", "annotations": {"kubernetes.io/ingress.class": "nginx"}}, "spec": {"tls": [{}]}},
	{"metadata": {"namespace": "shop", "name": "both", "annotations": {"traefik.ingress.kubernetes.io/router.entrypoints": "web,websecure"}}, "spec": {"tls": [{}]}}
]}`

func TestRestrictAll_PatchesOnlyIngressesWithTLSAndReportsFailures(t *testing.T) {
	patches := make(chan string, 10)
	cluster := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case r.Method == http.MethodGet:
		case path.Base(r.URL.Path) == "refused" || r.Header.Get("Content-Type") != "application/merge-patch+json":
			w.WriteHeader(http.StatusForbidden)
		default:
			patches <- r.URL.Path + " " + string(body)
		}
		_, _ = io.WriteString(w, ingresses)
	}))
	defer cluster.Close()
	account := t.TempDir()
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cluster.Certificate().Raw})
	if err := errors.Join(os.WriteFile(filepath.Join(account, "ca.crt"), authority, 0o600), os.WriteFile(filepath.Join(account, "token"), []byte("t"), 0o600)); err != nil {
		t.Fatal(err)
	}
	err := restrictAll(t.Context(), podclient.Client{URL: cluster.URL, ServiceAccountDir: account})
	if err == nil || !strings.Contains(err.Error(), "shop/refused") {
		t.Errorf("got %v, want an error that names the refused Ingress", err)
	}
	close(patches)
	var got []string
	for patch := range patches {
		got = append(got, patch)
	}
	want := []string{`/apis/networking.k8s.io/v1/namespaces/shop/ingresses/tls ` +
		`{"metadata": {"resourceVersion": "7", "annotations": {"traefik.ingress.kubernetes.io/router.entrypoints": "websecure"}}}`}
	if !slices.Equal(got, want) {
		t.Errorf("got the patches %q, want %q", got, want)
	}
}
