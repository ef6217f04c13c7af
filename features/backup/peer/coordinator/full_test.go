package coordinator

import (
	"context"
	"io"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

// fullStore has no space other than that of the reserve, and too little to write the reserve again.
type fullStore struct{ sitebackup.ObjectStore }

func (s fullStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	if _, err := s.Stat(ctx, "reserve"); err == nil || name == "reserve" {
		return sitebackup.ErrFull
	}
	return s.ObjectStore.Put(ctx, name, r, size)
}

func TestDelete_PrunesAFullDestination(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.program, f.config.BackupKeep = restictest.Program(t), 2
	first := f.await(f.create(ctx, false)).Backup.ID
	f.await(f.create(ctx, false))
	reserve, err := f.Store.Stat(ctx, "reserve")
	must(t, err)
	wantEqual(t, "size of the reserve", reserve.Bytes, 16<<20)
	f.Store = fullStore{f.Store}
	must(t, f.delete(ctx, sitebackup.SetRequest{Set: first}))
	// A backup must not use the space of the reserve.
	wantText(t, f.await(f.create(ctx, false)).Backup.Error, "is full")
	f.wantContents("complete pvc-data-1:1 site-1:1")
}

func TestVerify_RecordsDamageAtAFullDestination(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: "a", Site: sitebackup.Data{Repository: "site-1", Snapshot: "1"}}))
	f.put("reserve", "space")
	f.Store = fullStore{f.Store}
	f.await(f.verify(t.Context(), "a", false))
	f.wantContents("damaged site-1:0")
}

func TestInheritedSets_CauseAWarningOnlyAtAFullDestination(t *testing.T) {
	f, ctx := newFixtureWithoutRestic(t), t.Context()
	f.config.BackupInterval = peer.Default().BackupInterval
	f.OwnClusters = []string{f.runs.cluster()}
	must(t, f.WriteSet(ctx, sitebackup.Set{ID: "a", Cluster: "old"}))
	f.summary.refresh(ctx)
	wantEqual(t, "inherited sets", f.await(sitebackup.Run{}, nil).InheritedSets, 1)
	wantEqual(t, "warnings", len(f.reporter().warnings()), 0)

	f.Store = fullStore{f.Store}
	f.await(f.create(ctx, false))
	wantText(t, f.reporter().warnings(), "is full")
	wantText(t, f.reporter().warnings(), "--take-over")
}
