package coordinator

import (
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// keepForRollback returns sitebackup.State.KeepForRollback. 0.2.0 has one series, in which it keeps the newest backupKeep
// complete sets, as many other sets from that time, and the last copies of the volumes.
//
// The oldest of those goes with the next backup, as it did before the upgrade. That counts as a loss only if the set is
// pinned or inherited, so that a site can roll back with the sets that 0.2.0 has left.
func (p policy) keepForRollback(sets []sitebackup.SetInfo, existing []*volume) (keep map[string]int) {
	expired, copies := p.expired(sets, existing, nil), lastCopies(sets, existing)
	var complete, others int
	for _, set := range sets {
		if isUnreadable(set) {
			continue
		}
		needed := complete + 1
		if gradeOf(set) == lacksData {
			others++
			needed = max(needed, others)
		} else {
			complete++
		}
		if set.Pinned || set.Inherited {
			needed++
		} else if slices.Contains(expired, set.ID) || slices.Contains(copies, set.ID) {
			continue
		}
		if keep == nil {
			keep = map[string]int{}
		}
		keep[set.ID] = needed
	}
	return keep
}
