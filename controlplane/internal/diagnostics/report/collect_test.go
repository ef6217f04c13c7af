package report

import (
	"context"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/timeline"
	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/internal/diagnostics/hostdiagnostics"
)

// fakeHosts holds the response bodies by host name and path.
type fakeHosts map[string]string

func (f fakeHosts) Do(_ context.Context, host hostclient.Host, _, path string, _ any) (*http.Response, error) {
	if body, ok := f[host.Name+path]; ok {
		return &http.Response{Body: io.NopCloser(strings.NewReader(body))}, nil
	}
	return nil, hostclient.ErrUnreachable
}

func TestCollector_ListsWhatIsMissing(t *testing.T) {
	site := brokenSite()
	in := Input{Status: site.Status, Warnings: []health.Warning{{Code: health.QuorumLost}}}
	Collector{
		Hosts:        hostclient.Hosts{Peers: []hostclient.Host{{Name: "host1", Self: true}, {Name: "host2"}, {Name: "host3"}}, Nodes: hostclient.Nodes(site.Nodes)},
		LocalHistory: func() timeline.History { return timeline.History{} },
		Client: fakeHosts{
			"host2" + TimelinePath:                 `{"entries":[{"kind":"oom"}]}`,
			"host1" + hostdiagnostics.WarningsPath: `[{"code":"quorum-lost"},{"code":"new-code","host":"host5"}]`,
			"host2" + hostdiagnostics.WarningsPath: `null`,
			"host4" + hostdiagnostics.WarningsPath: `[{"code":`,
		},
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
