package restic_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

func TestInit_NeverReplacesARepository(t *testing.T) {
	f := newFixture(t)
	wantRefusal := func() {
		t.Helper()
		if err := f.Init(t.Context()); err == nil || !strings.Contains(err.Error(), "already exists") {
			t.Errorf("got %v, want a refusal", err)
		}
	}
	wantRefusal()
	must(t, f.Check(t.Context()))
	must(t, f.store.Delete(t.Context(), sitebackup.RepositoriesDir+"/"+repositoryName+"/config"))
	wantRefusal()
}

func TestInit_RefusesAGuessablePassword(t *testing.T) {
	if err := (restic.Repository{Password: "secret"}).Init(t.Context()); err == nil {
		t.Error("got no error, want a refusal")
	}
}

// Each request is carried out, but its first response is lost.
func TestInit_RepeatsFailedRequests(t *testing.T) {
	handler, seen := gateway.New(destinationtest.Directory(t), 0).Handler(repositoryName, sitebackup.AppendOnly), map[string]bool{}
	r := restic.Repository{Program: restictest.Program(t), Password: firstPassword, TempDir: t.TempDir()}
	r.Handler = http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		handler.ServeHTTP(w, request)
		if key := request.Method + request.URL.Path; !seen[key] {
			seen[key] = true
			panic(http.ErrAbortHandler)
		}
	})
	synctest.Test(t, func(t *testing.T) { must(t, r.Init(t.Context())) })
	r.Handler = handler
	must(t, r.Check(t.Context()))
}

func TestInit_ReportsTheDestinationsFailure(t *testing.T) {
	for _, status := range []int{http.StatusServiceUnavailable, http.StatusForbidden, http.StatusInsufficientStorage} {
		synctest.Test(t, func(t *testing.T) {
			fail := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "the cause", status) })
			err := restic.Repository{Handler: fail, Password: firstPassword}.Init(t.Context())
			if err == nil || !strings.Contains(err.Error(), "the cause") {
				t.Errorf("status %d: got %v, want the cause", status, err)
			}
		})
	}
}
