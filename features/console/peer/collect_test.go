package peer

import (
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	corev1 "k8s.io/api/core/v1"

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

func TestCollectHistory_NamesTheSilentPeer(t *testing.T) {
	hosts := fakeHosts{"host2" + timelineRoute.Path: `{"entries":[{"kind":"oom"}]}`}
	peers := []hostclient.Host{{Name: "host1", Self: true}, {Name: "host2"}, {Name: "host3"}}
	got := collectHistory(t.Context(), hosts.target, peers, "host1", func() timeline.History { return timeline.History{} })
	if len(got.samples) != 2 || len(got.entries) != 1 || !slices.EqualFunc(got.gaps, []string{"peer host3"}, strings.Contains) {
		t.Errorf("got %+v, want the histories of host1 and host2, and a gap for host3", got)
	}
}

func TestCollectNodeWarnings_NamesTheFirstSilentNode(t *testing.T) {
	var nodes []*corev1.Node
	for _, name := range []string{"host1", "host2", "host3", "host4", "host5"} {
		nodes = append(nodes, newSite(name, "").nodes...)
	}
	nodes[2].Status.Conditions = nil
	hosts := fakeHosts{
		"host1" + hostdiagnostics.WarningsRoute.Path: `[{"code":"quorum-lost"},{"code":"new-code","host":"host5"}]`,
		"host2" + hostdiagnostics.WarningsRoute.Path: `null`,
		"host4" + hostdiagnostics.WarningsRoute.Path: `[{"code":`,
	}
	got, gap := collectNodeWarnings(t.Context(), hosts.target, nodes, []health.Warning{{Code: health.QuorumLost}})
	if want := []health.Warning{{Code: "new-code", Host: "host1"}}; !slices.Equal(got, want) {
		t.Errorf("got warnings %+v, want %+v", got, want)
	}
	if want := "2 of 5 nodes, starting with host4"; !strings.Contains(gap, want) {
		t.Errorf("got the gap %q, want %q", gap, want)
	}
}
