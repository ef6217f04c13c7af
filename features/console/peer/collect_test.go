package peer

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/diagnostics/hostdiagnostics"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// fakeHosts holds the response bodies by host name and path.
type fakeHosts map[string]string

func (f fakeHosts) target(host hostclient.Host) hostapi.Target {
	return hostapi.Endpoint{Client: &http.Client{Transport: f}, URL: "https://" + host.Name}
}

func (f fakeHosts) RoundTrip(r *http.Request) (*http.Response, error) {
	if body, ok := f[r.URL.Host+r.URL.Path]; ok {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
	return nil, syscall.ECONNREFUSED
}

func TestCollector_ListsWhatIsMissing(t *testing.T) {
	site := brokenSite()
	in := Input{Status: site.Status, Warnings: []health.Warning{{Code: health.QuorumLost}}}
	Collector{
		Hosts:        hostclient.Hosts{Peers: []hostclient.Host{{Name: "host1", Self: true}, {Name: "host2"}, {Name: "host3"}}, Nodes: hostclient.Nodes(site.Nodes)},
		LocalHistory: func() timeline.History { return timeline.History{} },
		Target: fakeHosts{
			"host2" + TimelineRoute.Path:                 `{"entries":[{"kind":"oom"}]}`,
			"host1" + hostdiagnostics.WarningsRoute.Path: `[{"code":"quorum-lost"},{"code":"new-code","host":"host5"}]`,
			"host2" + hostdiagnostics.WarningsRoute.Path: `null`,
			"host4" + hostdiagnostics.WarningsRoute.Path: `[{"code":`,
		}.target,
	}.Complete(t.Context(), &in)

	if want := []health.Warning{{Code: health.QuorumLost}, {Code: "new-code", Host: "host1"}}; !slices.Equal(in.Warnings, want) {
		t.Errorf("got warnings %+v, want %+v", in.Warnings, want)
	}
	if len(in.Histories) != 2 || len(in.Histories["host2"].Entries) != 1 {
		t.Errorf("got histories %+v, want those of host1 and host2", in.Histories)
	}
	if want := []string{"peer host3", "2 of 5 nodes, starting with host4", "API server is not running"}; !slices.EqualFunc(in.Gaps, want, strings.Contains) {
		t.Errorf("got gaps %q, want %q", in.Gaps, want)
	}
}
