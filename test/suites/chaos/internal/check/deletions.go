package check

import (
	"slices"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// unrequestedDeletions finds protected objects that disappeared, or were replaced under their name, although nobody
// asked for that and no restore rolled back their creation.
func unrequestedDeletions(h *history.History) (found []Violation) {
	for i := 1; i < len(h.APISamples); i++ {
		sample := h.APISamples[i]
		for _, object := range h.APISamples[i-1].DeletionCheckedObjects {
			present := slices.ContainsFunc(sample.DeletionCheckedObjects, func(o history.Object) bool { return o.UID == object.UID })
			requested := slices.ContainsFunc(h.Deletions, func(d history.Deletion) bool {
				return d.ObjectKey == object.Key && !d.At.Before(object.Created) && d.At.Before(sample.Ended) &&
					!deletionUndoneByRestore(h, d, h.APISamples[i-1])
			})
			if !present && !requested && !possiblyUndoneByRestore(h, oneSecondInterval(object.Created), h.APISamples[i-1].Began, sample.Ended) {
				found = append(found, newViolation(sample.Ended, "%s (UID %s) was deleted", object.Key, object.UID))
			}
		}
	}
	return found
}

// deletionUndoneByRestore reports whether a restore rolled a deletion back before a sample began. The request does not excuse another
// deletion of an object that the restore has brought back.
func deletionUndoneByRestore(h *history.History, d history.Deletion, sample history.APISample) bool {
	return slices.ContainsFunc(h.Restores, func(r history.Restore) bool {
		return d.At.After(r.SnapshotTaken.Ended) && d.At.Before(r.Began) && !r.AllPeersRejoinedAt.IsZero() && sample.Began.After(r.AllPeersRejoinedAt)
	})
}
