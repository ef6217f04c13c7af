package diagnosis

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestInspect_RecognizesKubelet(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	c := Coordinator{Target: func(hostclient.Host) hostapi.Target {
		return hostapi.Endpoint{Client: server.Client(), URL: server.URL}
	}}
	var got []health.Code
	for _, w := range doctor.Summarize(checkResponses(c.inspect(t.Context(), newFakeCluster(1).hosts.Nodes))).Findings {
		got = append(got, w.Code)
	}
	if want := []health.Code{health.NodeRunsKubelet}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
