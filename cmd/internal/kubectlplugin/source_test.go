package kubectlplugin

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func TestAPISource_RefusesAKubeconfigPastALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(path, []byte(testyaml.Aliases()), 0o600); err != nil {
		t.Fatal(err)
	}
	rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: path}
	source := apiSource{kubeconfig: clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{})}
	if _, err := source.DefaultNamespace(); !errors.Is(err, inputlimit.ErrExceeded) {
		t.Errorf("got %.200v for the namespace, want a refusal", err)
	}
	if _, err := source.Send(hostapi.Spec{}, httptest.NewRequest(http.MethodGet, "/", nil)); !errors.Is(err, inputlimit.ErrExceeded) {
		t.Errorf("got %.200v for a request, want a refusal", err)
	}
}
