package enroll

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	backup "github.com/tripod-cluster/tripod/features/backup/snapshot"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func TestRestore_RefusesVersionSkew(t *testing.T) {
	for offset, want := range map[kubeversion.Minor]bool{-2: false, -1: true, 0: true, 1: false} {
		s, minor := store.New(store.Options{}), kubeversion.Built+offset
		must(t, records.Store{Local: s, Proposer: store.NewLocal(s)}.Write(t.Context(), map[string]any{clusterversion.Key: clusterversion.Record{Minor: minor}}))
		o, snapshot := RestoreOptions{Path: filepath.Join(t.TempDir(), "snapshot.db")}, s.Snapshot()
		must(t, etcddb.Write(o.Path, snapshot, etcddb.Origin{}))
		snapshot.Close()
		checks := backup.Checks{VersionKey: clusterversion.Key, CheckVersion: clusterversion.CheckValue}
		if _, err := backup.Verify(t.Context(), o.Path, etcddb.Options{}, checks); (err == nil) != want {
			t.Errorf("verify a snapshot of %s: got %v, want accepted=%t", minor, err, want)
		}
		if _, _, err := o.read(); (err == nil) != want {
			t.Errorf("a snapshot of %s: got %v, want accepted=%t", minor, err, want)
		}
	}
}

func TestRestore_ChecksTheSettingsForTheSnapshotsVersion(t *testing.T) {
	const emulated = kubeversion.Built - 1
	check := func(_ peer.Config, minor kubeversion.Minor) error {
		if minor == emulated {
			return errors.New("a gate lacks its dependency")
		}
		return nil
	}
	for _, minor := range []kubeversion.Minor{emulated, kubeversion.Built} {
		s := store.New(store.Options{})
		version := map[string]any{clusterversion.Key: clusterversion.Record{Minor: minor}}
		must(t, records.Store{Local: s, Proposer: store.NewLocal(s)}.Write(t.Context(), version))
		o, snapshot := RestoreOptions{Path: filepath.Join(t.TempDir(), "snapshot.db"), CheckSettings: check}, s.Snapshot()
		must(t, etcddb.Write(o.Path, snapshot, etcddb.Origin{}))
		snapshot.Close()
		if _, _, err := o.read(); (err != nil) != (minor == emulated) {
			t.Errorf("a snapshot of %s: got %v, want a refusal only for %s", minor, err, emulated)
		}
	}
}
