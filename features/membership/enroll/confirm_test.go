package enroll

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

var errStopRequested = errors.New("the unit was told to stop")

// unstoppableUnit ends a restore at its first change to the host, which is to stop controld.
type unstoppableUnit struct{ stoppedSystemdUnit }

func (unstoppableUnit) StopUnitContext(context.Context, string, string, chan<- string) (int, error) {
	return 0, errStopRequested
}

func TestRestore_ChangesNothingWithoutYes(t *testing.T) {
	state, _, _ := newStoreWithSealedDocument(t)
	snapshot := state.Snapshot()
	defer snapshot.Close()
	o := RestoreOptions{Config: peer.Default(), Path: filepath.Join(t.TempDir(), "snapshot.db"), Out: io.Discard}
	o.Config.StateDir = t.TempDir()
	must(t, etcddb.Write(o.Path, snapshot, etcddb.Origin{}))
	must(t, peer.WriteIdentity(o.Config.StateDir, peer.Identity{Name: "a", Address: hostAddress, Phase: peer.PhaseMember, Cluster: peer.DefaultCluster()}))
	enterIsolatedNamespaces(t)
	connectSystemd = func(context.Context) (systemd, error) { return unstoppableUnit{}, nil }

	if err := Restore(t.Context(), o); !errors.Is(err, ErrNotConfirmed) {
		t.Errorf("without --yes: got %v, want %v", err, ErrNotConfirmed)
	}
	if files, err := os.ReadDir(o.Config.StateDir); err != nil || len(files) != 1 {
		t.Errorf("got %v and %v in the state directory, want only the identity", files, err)
	}
	o.Yes = true
	if err := Restore(t.Context(), o); !errors.Is(err, errStopRequested) {
		t.Errorf("with --yes: got %v, want %v", err, errStopRequested)
	}
}
