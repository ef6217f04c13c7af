package check

import (
	"slices"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// incompleteRestores compares the audits between a restore and the next one with the writes that the snapshot must and
// must not have. It reports each restore once.
func incompleteRestores(h *history.History) (found []Violation) {
	for i, restore := range h.Restores {
		if restore.AllPeersRejoinedAt.IsZero() {
			continue
		}
		kept, undone := splitKeptAndUndoneWrites(h.Writes, restore, h.Restores[:i])
		for _, audit := range h.WriteAudits {
			if audit.Began.Before(restore.AllPeersRejoinedAt) || i+1 < len(h.Restores) && !audit.Ended.Before(h.Restores[i+1].Began) {
				continue
			}
			if differences := compareAudit(audit, restore, kept, undone); len(differences) > 0 {
				found = append(found, differences...)
				break
			}
		}
	}
	return found
}

// splitKeptAndUndoneWrites returns the writes that a restore must keep, and those that it must undo. A write that overlaps the
// snapshot or the restore is in neither list, and one that an earlier restore may have undone need not be kept.
func splitKeptAndUndoneWrites(writes []history.AcknowledgedWrite, restore history.Restore, earlier []history.Restore) (kept, undone []history.AcknowledgedWrite) {
	for _, write := range writes {
		mayBeUndone := slices.ContainsFunc(earlier, func(r history.Restore) bool {
			return write.Overlaps(r.SnapshotTaken.Began, r.Ended)
		})
		switch {
		case write.Ended.Before(restore.SnapshotTaken.Began) && !mayBeUndone:
			kept = append(kept, write)
		case write.Began.After(restore.SnapshotTaken.Ended) && write.Ended.Before(restore.Began):
			undone = append(undone, write)
		}
	}
	return kept, undone
}

// compareAudit reports the first write of kept that the audit lacks, and the first of undone that it has.
func compareAudit(audit history.WriteAudit, restore history.Restore, kept, undone []history.AcknowledgedWrite) (found []Violation) {
	present := make(map[int]bool, len(audit.FoundSequenceNumbers))
	for _, number := range audit.FoundSequenceNumbers {
		present[number] = true
	}
	if i := slices.IndexFunc(kept, func(w history.AcknowledgedWrite) bool { return !present[w.SequenceNumber] }); i >= 0 {
		found = append(found, newViolation(audit.Ended, "write %d is older than the snapshot, and is missing after the restore at %s", kept[i].SequenceNumber, formatTimeOfDay(restore.Began)))
	}
	if i := slices.IndexFunc(undone, func(w history.AcknowledgedWrite) bool { return present[w.SequenceNumber] }); i >= 0 {
		found = append(found, newViolation(audit.Ended, "write %d is newer than the snapshot, and still exists after the restore at %s", undone[i].SequenceNumber, formatTimeOfDay(restore.Began)))
	}
	return found
}
