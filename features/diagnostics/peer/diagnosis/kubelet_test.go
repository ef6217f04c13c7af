package diagnosis

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestInspect_TellsKubeletFromAnEarlierRelease(t *testing.T) {
	for verbosePage, want := range map[string][]health.Code{"ok": nil, "[+]ping ok\n[+]log ok\n[+]syncloop ok\nhealthz check passed\n": {health.NodeRunsKubelet}} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.RequestURI != "/healthz?verbose" {
				http.NotFound(w, r)
				return
			}
			fmt.Fprint(w, verbosePage)
		}))
		t.Cleanup(server.Close)
		c := Coordinator{Target: func(hostclient.Host) hostapi.Target {
			return hostapi.Endpoint{Client: server.Client(), URL: server.URL}
		}}
		var got []health.Code
		for _, w := range doctor.Summarize(checkResponses(c.inspect(t.Context(), newFakeCluster(1).hosts.Nodes))).Findings {
			got = append(got, w.Code)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %v, want %v", verbosePage, got, want)
		}
	}
}
