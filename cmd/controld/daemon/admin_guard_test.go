package daemon

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestAdminSocket_Returns503UntilPeerCatchesUp(t *testing.T) {
	p := assembledPeer(t)
	p.local.Sync.ReadIndex = func(context.Context) error { return errors.New("no leader") }
	admin := hostapi.NewMux(hostapi.AdminSocket, p.features.Routes(), p.local.Sync.Guard)
	for _, route := range []string{
		"POST /v1/snapshots", "POST /v1/peers/remove", "GET /v1/upgrade", "POST /v1/upgrade", "POST /v1/upgrade/cancel",
		"GET " + supply.Path + "status", "POST " + supply.Path + "remove", "POST /v1/certificates/retire",
	} {
		method, path, _ := strings.Cut(route, " ")
		w := httptest.NewRecorder()
		admin.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader("{}")))
		if w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "has not caught up") {
			t.Errorf("%s: got %d %q, want 503 with the reason", route, w.Code, w.Body)
		}
		if path == "/v1/snapshots" && !strings.Contains(w.Body.String(), "--allow-stale") {
			t.Errorf("%s: got %q, want a hint at --allow-stale", route, w.Body)
		}
	}
}

func TestStoreSync_QuorumLostAfterCatchingUp(t *testing.T) {
	var readIndexErr error
	s := &readiness.StoreSync{ReadIndex: func(context.Context) error { return readIndexErr }}
	if err := s.WaitUntilCurrent(t.Context()); err != nil {
		t.Fatal(err)
	}
	readIndexErr = errors.New("no leader")
	accept := func(http.ResponseWriter, *http.Request) {}
	routes := []hostapi.Handler{hostapi.HandleRaw(upgrade.ProgressRoute, accept), hostapi.HandleRaw(upgrade.BeginRoute, accept)}
	guarded := hostapi.NewMux(hostapi.AdminSocket, routes, s.Guard)
	for method, want := range map[string]int{http.MethodGet: http.StatusOK, http.MethodPost: http.StatusServiceUnavailable} {
		w := httptest.NewRecorder()
		guarded.ServeHTTP(w, httptest.NewRequest(method, "/v1/upgrade", nil))
		if w.Code != want {
			t.Errorf("%s: got %d, want %d", method, w.Code, want)
		}
	}
}

func TestAdminSocket_OutageRoutesNeedNoStore(t *testing.T) {
	outage := []string{
		"/v1/status", "/v1/step-down", "/v1/agree", "/v1/follow", "/v1/readdress", "/v1/poweroff", "/v1/why", "/v1/token",
		"/v1/applications", "/v1/snapshots", "/v1/certificates", "/v1/doctor", "/v1/report",
	}
	for _, row := range hostapi.Table(hostapi.AdminSocket) {
		if slices.Contains(outage, row.Path) && row.Store != hostapi.NeedsNothing {
			t.Errorf("%s: got the store need %d, want NeedsNothing", row.Pattern(), row.Store)
		}
	}
}

// test/suites/compat proves that the table has every released route, and this test that the socket serves the table.
func TestAdminSocket_ServesEveryRowOfTheTable(t *testing.T) {
	p := assembledPeer(t)
	admin := hostapi.NewMux(hostapi.AdminSocket, p.features.Routes())
	for _, row := range hostapi.Table(hostapi.AdminSocket) {
		if _, got := admin.Handler(httptest.NewRequest(row.Method, row.Path, nil)); got != row.Pattern() {
			t.Errorf("got the handler of %q, want one for %s", got, row.Pattern())
		}
	}
}
