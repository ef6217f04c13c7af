package peer

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

type readyAPI struct{ feature.API }

func (readyAPI) Client() (kubernetes.Interface, error) { return nil, nil }

func servePeer(t *testing.T, name string, handler http.Handler) raftfsm.Member {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return raftfsm.Member{Name: name, APIURLs: []string{server.URL}}
}

func TestBrokenRoute_ReportsTheFilesOfAnotherPeer(t *testing.T) {
	watcher := &applications.ManifestWatcher{
		Dir: t.TempDir(), ID: "2", API: fake.NewSimpleClientset().CoreV1(), Log: slog.New(slog.DiscardHandler),
		Peers: func() map[string]string { return map[string]string{"2": "second"} },
	}
	must(t, os.WriteFile(filepath.Join(watcher.Dir, "shop.yaml"), nil, 0o600))
	must(t, watcher.SyncAll(t.Context()))
	second := &Manager{Peer: &feature.Peer{API: readyAPI{}}}
	second.watcher.Store(watcher)
	others := []raftfsm.Member{
		servePeer(t, "second", hostapi.NewMux(hostapi.PeerAPI, second.Feature().Routes)),
		servePeer(t, "older", hostapi.NewMux(hostapi.PeerAPI, nil)),
		servePeer(t, "failing", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusInternalServerError) })),
	}
	all, unanswered := addBrokenOnPeers(t.Context(), http.DefaultClient, others, []applications.Status{{Name: "shop", State: applications.Applied}})
	if len(all) != 1 || all[0].State != applications.Broken || all[0].BrokenOn != "second" || !strings.Contains(all[0].Problem, "the file is empty") {
		t.Errorf("got %+v, want shop broken on the second peer", all)
	}
	if len(unanswered) != 1 || unanswered["failing"] == nil {
		t.Errorf("got the errors %v, want one for the failing peer", unanswered)
	}
}
