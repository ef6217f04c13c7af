package kubectlplugin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/cmd/internal/helptest"
	"github.com/tripod-cluster/tripod/features/diagnostics/inspectapi"
)

func TestHelp_EveryCommand(t *testing.T) { helptest.CheckCommands(t, root) }

func TestManPage_HasEveryCommandAndFlag(t *testing.T) { helptest.CheckManPage(t, root) }

func TestArguments_SelectThePlugin(t *testing.T) {
	for line, want := range map[string]bool{"/usr/bin/kubectl-tripod status": true, "tripod-kubectl tripod status": true, "kubectl get tripod": false, "kubectl": false} {
		if args, ok := Arguments(strings.Fields(line)); ok != want || ok && !slices.Equal(args, []string{"status"}) {
			t.Errorf("%s: got %q, %t, want %t", line, args, ok, want)
		}
	}
}

func TestArguments_RequestCompletions(t *testing.T) {
	if args, ok := Arguments([]string{"/usr/bin/kubectl_complete-tripod", "wh"}); !ok || !slices.Equal(args, []string{"__complete", "wh"}) {
		t.Errorf("got %q, %t, want a completion request", args, ok)
	}
}

func runAgainst(t *testing.T, handler http.HandlerFunc, args ...string) (string, error) {
	t.Helper()
	server := httptest.NewServer(handler)
	defer server.Close()
	path := filepath.Join(t.TempDir(), "kubeconfig")
	const kubeconfig = `apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, namespace: shop}}]
clusters: [{name: test, cluster: {server: %q}}]`
	if err := os.WriteFile(path, fmt.Appendf(nil, kubeconfig, server.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	c := root()
	c.SetOut(&out)
	c.SetArgs(append(args, "--kubeconfig", path))
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func TestStatus_ExplainsARefusal(t *testing.T) {
	for code, want := range map[int]string{http.StatusNotFound: errUnsupported.Error(), http.StatusForbidden: inspectapi.ViewerRole} {
		_, err := runAgainst(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }, "status")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("status %d: got %v, want %q", code, err, want)
		}
	}
}

func TestWhy_UsesTheNamespaceOfTheContext(t *testing.T) {
	out, err := runAgainst(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != inspectapi.NamespacedWhyRoute.Path || r.FormValue("namespace") != "shop" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `{"kind": "pod", "namespace": "shop", "name": "web"}`)
	}, "why", "pod", "web")
	if err != nil || !strings.HasPrefix(out, "pod shop/web is not waiting") {
		t.Errorf("got %q, %v, want the answer for shop/web", out, err)
	}
}
