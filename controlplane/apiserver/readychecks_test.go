package apiserver

import (
	"errors"
	"net/http"
	"testing"

	"k8s.io/apiserver/pkg/server/healthz"
	"k8s.io/apiserver/pkg/server/mux"
)

func TestRunReadyChecks_NamesFailuresWithoutRequestingReadyz(t *testing.T) {
	problem := errors.New("not finished")
	paths := mux.NewPathRecorderMux("test")
	healthz.InstallReadyzHandler(paths, healthz.PingHealthz, healthz.NamedCheck("poststarthook/roles", func(r *http.Request) error {
		if r.URL.Path == "/readyz" {
			t.Error("got a request of /readyz, which is counted")
		}
		return problem
	}))
	const want = "checks fail: poststarthook/roles"
	if err := runReadyChecks(t.Context(), paths); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	problem = nil
	if err := runReadyChecks(t.Context(), paths); err != nil {
		t.Errorf("got %v after the hook has finished, want no error", err)
	}
}
