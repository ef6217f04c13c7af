package snapshot

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

func TestSaveStale_WritesTheGivenStateUnlessItIsEmpty(t *testing.T) {
	dir, empty, held := t.TempDir(), store.New(store.Options{}), sampleKubernetesStore(t)
	s, err := New(Config{Settings: fixed(0, 0), Dir: dir, StateDir: stateDirOf(t), Store: empty, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.SaveStale(empty, etcddb.Origin{Cluster: 1}); err == nil || !strings.Contains(err.Error(), "holds no data") {
		t.Errorf("an empty state: got %v, want an error with \"holds no data\"", err)
	}
	f, err := s.SaveStale(held, etcddb.Origin{Cluster: 1})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := Verify(t.Context(), filepath.Join(dir, f.Name), etcddb.Options{}, Checks{}); err != nil || r.Revision != held.Revision() {
		t.Errorf("got revision %d, %v, want %d", r.Revision, err, held.Revision())
	}
}
