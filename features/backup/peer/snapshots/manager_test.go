package snapshots

import (
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

func TestSettings_ADrillGainsNoDestination(t *testing.T) {
	for isDrill, want := range map[bool]int{false: 1, true: 0} {
		m := Manager{Peer: &feature.Peer{Identity: peer.Identity{Alone: isDrill}, Live: feature.NewLiveConfig(peer.Config{})}}
		m.Live.Set(peer.Config{SnapshotKeep: 4, SnapshotSSH: snapshotapi.SSHConfig{Address: "backup.example.com"}})
		if got, _ := m.settings(); len(got.Destinations) != want || got.Keep != 4 {
			t.Errorf("drill=%t: got %+v, want %d destinations and Keep 4", isDrill, got, want)
		}
	}
}
