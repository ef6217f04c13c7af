package peer

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func TestSearchAll_NamesThePeersThatWereNotSearched(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	const log = `{"verb":"delete","user":{"username":"ann"},"requestReceivedTimestamp":"2027-01-08T00:00:00.000000Z"}
{"verb":"delete","user":{"username":"bob"},"requestReceivedTimestamp":"2027-01-08T00:00:01.000000Z"}
`
	if err := os.WriteFile(path, []byte(log), 0o600); err != nil {
		t.Fatal(err)
	}
	newSearcher := func(name, path string) searcher {
		return searcher{name: name, path: path, turn: make(chan struct{}, 1)}
	}
	servers := map[string]*httptest.Server{
		"other":    httptest.NewServer(hostapi.Handle(auditapi.LocalSearchRoute, newSearcher("other", path).searchLocal)),
		"without":  httptest.NewServer(hostapi.Handle(auditapi.LocalSearchRoute, newSearcher("without", "none").searchLocal)),
		"outdated": httptest.NewServer(http.NotFoundHandler()),
		"down":     httptest.NewServer(http.NotFoundHandler()),
	}
	hosts := []hostclient.Host{{Name: "self", Self: true}}
	for name, server := range servers {
		defer server.Close()
		hosts = append(hosts, hostclient.Host{Name: name})
	}
	servers["down"].Close()
	s := newSearcher("self", path)
	s.peers = func() []hostclient.Host { return hosts }
	s.target = func(h hostclient.Host) hostapi.Target {
		return hostapi.Endpoint{Client: servers[h.Name].Client(), URL: servers[h.Name].URL}
	}

	result, err := s.searchAll(t.Context(), auditapi.Query{User: "ann"})
	if r := result.Requests; err != nil || len(r) != 2 || r[0].Peer != "other" || r[1].Peer != "self" || len(result.Logs) != len(hosts) {
		t.Fatalf("got %+v, %v, want ann's request from two peers, and the state of each log", result, err)
	}
	wantErrors := map[string]string{"without": "auditLog", "outdated": "upgrade", "down": "did not respond"}
	for _, log := range result.Logs {
		if want := wantErrors[log.Peer]; (log.Error == "") != (want == "") || !strings.Contains(log.Error, want) {
			t.Errorf("%s: got the error %q, want %q", log.Peer, log.Error, want)
		}
	}
}
