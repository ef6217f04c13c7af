package coordinator

import (
	"context"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/restoreclaim"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

type sourceWithoutData struct{ source }

func (sourceWithoutData) inventory(context.Context) (inventory, error) {
	in := newInventory("data")
	restoreclaim.SetSource(&in.claims[0], restoreclaim.MissingData, "")
	return in, nil
}

func TestStatus_ListsPVCWithoutDataUntilItIsBound(t *testing.T) {
	f := newFixture(t)
	update := func(cluster source, v sitebackup.VolumeStatus) sitebackup.Status {
		f.summary.source = cluster
		must(t, f.summary.writeVolumes(t.Context(), f.runs.Destination(), map[string]sitebackup.VolumeStatus{v.Key(): v}))
		return f.await(sitebackup.Run{}, nil)
	}
	s := update(sourceWithoutData{f}, sitebackup.VolumeStatus{Claim: sitebackup.Claim{Namespace: "shop", Name: "data"}, UID: "before-the-restore", LastGoodSet: "older"})
	wantEqual(t, "restores", len(s.Restores), 1)
	wantText(t, s.Restores[0].Error, "restore older -n shop --pvc data")
	wantText(t, f.reporter().warnings()[0].NextStep, "restore older")
	wantEqual(t, "restores after binding", len(update(f, s.Volumes[0]).Restores), 0)
}

func TestStatus_PrefersOwnSetToThatOfALaterPVCWithTheSameName(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	f.summary.source = sourceWithoutData{f}
	claim := sitebackup.Claim{Namespace: "shop", Name: "data"}
	must(t, f.summary.writeVolumes(t.Context(), f.runs.Destination(), map[string]sitebackup.VolumeStatus{
		"own":   {Claim: claim, UID: "data", LastGoodSet: "own", LastGood: time.Unix(1, 0)},
		"later": {Claim: claim, UID: "later", LastGoodSet: "later", LastGood: time.Unix(2, 0)},
	}))
	wantText(t, f.reporter().warnings()[0].NextStep, "restore own")
}

func TestWarnings_OmitTheFailedBackupOfARestoredSnapshot(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	run, err := f.runs.Begin(t.Context(), operation.Backup, "a", false)
	must(t, err)
	must(t, f.runs.save(t.Context(), f.runs.Destination(), operation.Backup, finished(run, nil, sitebackup.ErrFull)))
	r := f.reporter()
	wantText(t, r.warnings(), "the last backup failed")
	r.runs.ClusterID = func() uint64 { return f.runs.ClusterID() + 1 }
	wantEqual(t, "warnings after a restore", len(r.warnings()), 0)
}

func TestWarnings_NameAMissingTakeOverBeforeABackupFails(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	must(t, f.runs.update(t.Context(), func(s *sitebackup.State) { s.Owner = f.runs.cluster() }))
	r := f.reporter()
	wantEqual(t, "warnings of the owner", len(r.warnings()), 0)
	r.runs.ClusterID = func() uint64 { return f.runs.ClusterID() + 1 }
	warnings := r.warnings()
	wantEqual(t, "warnings after a restore", len(warnings), 1)
	wantText(t, warnings[0].NextStep, "--take-over")
}
