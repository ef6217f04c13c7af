package coordinator

import (
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

func TestVerify_DoesNotCoverALaterSetAfterTheClockWentBack(t *testing.T) {
	f := newFixture(t)
	f.program, f.config.BackupKeep = restictest.Program(t), 2
	f.await(f.create(t.Context(), false))
	f.await(f.verify(t.Context(), "", false))
	checks, err := f.Checks(t.Context())
	must(t, err)
	for repository, check := range checks {
		check.Time = check.Time.Add(time.Hour)
		must(t, f.WriteCheck(t.Context(), repository, check))
	}
	f.await(f.create(t.Context(), false))
	sets, err := f.Sets(t.Context())
	must(t, err)
	wantEqual(t, "the new and the old set are verified", [2]bool{!sets[0].Verified.IsZero(), !sets[1].Verified.IsZero()}, [2]bool{false, true})
}
