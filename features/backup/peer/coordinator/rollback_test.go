package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// keptByFloor applies the retention of 0.2.0 to sets without volumes.
func keptByFloor(sets []sitebackup.SetInfo, keep int) (kept []sitebackup.SetInfo) {
	var complete, others int
	for _, set := range sets {
		retained := complete < keep
		if len(set.MissingSupply) == 0 {
			complete++
		} else if others++; others > keep {
			retained = false
		}
		if retained {
			kept = append(kept, set)
		}
	}
	return kept
}

func TestProperty_KeepForRollbackPredictsTheFloorsRetention(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		p := policy{newest: rapid.IntRange(1, 5).Draw(t, "backupKeep"), daily: 3, weekly: 2, monthly: 2}
		sets := make([]sitebackup.SetInfo, rapid.IntRange(1, 20).Draw(t, "sets"))
		for i := range sets {
			sets[i] = sitebackup.SetInfo{Format: 1, ID: fmt.Sprint(i), Started: time.Unix(0, 0).AddDate(1, 0, -3*i), Scheduled: rapid.Bool().Draw(t, "scheduled")}
			if rapid.Bool().Draw(t, "partial") {
				sets[i].MissingSupply = []string{"image"}
			}
		}
		for id, needed := range p.keepForRollback(keptByFloor(sets, p.newest), nil) {
			if needed > p.newest {
				t.Fatalf("got backupKeep %d for set %s, which 0.2.0 has kept with %d", needed, id, p.newest)
			}
		}
		keep, expired := p.keepForRollback(sets, nil), p.expired(sets, nil, nil)
		for _, set := range sets {
			keeps := func(n int) bool { return slices.Contains(setHistory(keptByFloor(sets, n)).ids(anySet), set.ID) }
			if needed := keep[set.ID]; !slices.Contains(expired, set.ID) && (!keeps(needed) || keeps(needed-1)) {
				t.Fatalf("got backupKeep %d for set %s, want the lowest that keeps it", needed, set.ID)
			}
		}
	})
}

func TestPin_IsStoredForTheRollbackCheck(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	for _, id := range []string{"a", "b", "c"} {
		must(t, f.WriteSet(ctx, sitebackup.Set{ID: id}))
	}
	_, err := f.pin(ctx, sitebackup.SetRequest{Set: "a"})
	must(t, err)
	state, _, err := f.runs.state()
	must(t, err)
	wantEqual(t, "backupKeep by set", fmt.Sprint(state.KeepForRollback), "map[a:4 c:1]")
}
