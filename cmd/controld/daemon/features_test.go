package daemon

import (
	"log/slog"
	"path/filepath"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline/sources"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// assembledPeer returns a peer with all its features. Only Raft runs, and it has no members.
func assembledPeer(t *testing.T) *Peer {
	t.Helper()
	cfg := newPeerState(t)
	id, err := peer.ReadIdentity(cfg.StateDir)
	if err != nil {
		t.Fatal(err)
	}
	o := startup{Options: Options{Log: slog.New(slog.DiscardHandler), RuntimeDir: t.TempDir()}, metrics: prometheus.NewRegistry()}
	p, err := newPeer(cfg, id, o.Options)
	if err != nil {
		t.Fatal(err)
	}
	if p.settings, err = openSettings(cfg, id, o.Options); err != nil {
		t.Fatal(err)
	}
	if err := p.openStore(o.metrics, o.Log); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.local.Raft.Close() })
	p.timeline = sources.Open(p.local)
	t.Cleanup(func() { p.timeline.Recorder.Close() })
	if p.features, err = p.createFeatures(o); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestFeatures_EveryOperationHasOneSource(t *testing.T) {
	count := map[operation.Kind]int{operation.EnableFencing: 1} // It stores no progress.
	for _, f := range assembledPeer(t).features {
		for kind := range f.Operations {
			count[kind]++
		}
	}
	for _, rule := range operation.Table {
		if count[rule.Kind] != 1 {
			t.Errorf("got %d features with the operation %s, want 1", count[rule.Kind], rule.Kind)
		}
	}
}

func TestFeatures_TasksStayInTheirScope(t *testing.T) {
	features, hostDir := assembledPeer(t).features, filepath.Dir(peer.AdminSocket)
	hostTasks := []string{"upkeep", "time synchronization"}
	clusterTasks := []string{"supply", "desired state", "applications", "fencing", "node reachability", "address history", "replacement check", "address changes", "listen addresses"}
	all := slices.Concat(hostTasks, clusterTasks)
	for name, c := range map[string]struct {
		scope feature.Scope
		want  []string
	}{
		"host's service":          {taskScope(peer.Identity{}, hostDir), all},
		"other runtime directory": {taskScope(peer.Identity{}, t.TempDir()), clusterTasks},
		"restore drill":           {taskScope(peer.Identity{Alone: true}, hostDir), nil},
	} {
		for _, task := range all {
			got := slices.ContainsFunc(features.Tasks(c.scope), func(other feature.Task) bool { return other.Name == task })
			if want := slices.Contains(c.want, task); got != want {
				t.Errorf("%s: task %q runs: got %t, want %t", name, task, got, want)
			}
		}
	}
}

func TestFeatures_EveryRowOfTheAPIPortHasOneHandler(t *testing.T) {
	count := map[string]int{}
	for _, f := range assembledPeer(t).features {
		if f.APIRoutes != nil {
			f.Routes = slices.Concat(f.Routes, f.APIRoutes(t.Context()))
		}
		for _, h := range f.Routes {
			if h.Listener&hostapi.PeerAPI != 0 {
				count[h.Pattern()]++
			}
		}
	}
	for _, row := range hostapi.Table(hostapi.PeerAPI) {
		if got := count[row.Pattern()]; got != 1 {
			t.Errorf("got %d handlers for %s, want 1", got, row.Pattern())
		}
	}
}
