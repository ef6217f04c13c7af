package bootstrap

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	corev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/release"
)

func TestJoin_RefusesVersionSkew(t *testing.T) {
	t.Parallel()
	for _, ahead := range []kubeversion.Minor{-1, kubeversion.MaxNodeSkew + 1} {
		s := newSite(t)
		s.api.minorsAhead = ahead
		if err := s.join(t); !strings.Contains(fmt.Sprint(err), "support only nodes from") || len(tree(t, s.dir)) > 0 {
			t.Errorf("peers %d versions ahead: got %v and %d files, want a refusal and no change", ahead, err, len(tree(t, s.dir)))
		}
	}
}

func TestCheckVersionSkew_RefusesAClusterBelowTheFloor(t *testing.T) {
	for tripod, wantRefused := range map[string]bool{"0.1.0-2203": true, "0.2.0.git20270104222146": false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"gitVersion": "v%s.0+tripod.%s"}`, kubeversion.Built, tripod)
		}))
		t.Cleanup(server.Close)
		err := checkVersionSkew(t.Context(), corev1.NewForConfigOrDie(&rest.Config{Host: server.URL}).RESTClient())
		if (err != nil) != wantRefused || strings.Contains(fmt.Sprint(err), release.UpgradeFirst) != wantRefused {
			t.Errorf("%s: got %v, want refused=%t", tripod, err, wantRefused)
		}
	}
}
