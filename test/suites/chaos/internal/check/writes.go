package check

import (
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// lostWrites finds acknowledged writes that a later audit lacks, unless a restore was asked to roll them back.
func lostWrites(h *history.History) (found []Violation) {
	reported, lastSeen := map[int]bool{}, map[int]time.Time{}
	for _, audit := range h.WriteAudits {
		present := make(map[int]bool, len(audit.FoundSequenceNumbers))
		for _, number := range audit.FoundSequenceNumbers {
			present[number] = true
			if audit.Began.After(lastSeen[number]) {
				lastSeen[number] = audit.Began
			}
		}
		for _, write := range h.Writes {
			if !write.Ended.Before(audit.Began) || present[write.SequenceNumber] || reported[write.SequenceNumber] || possiblyUndoneByRestore(h, write.Interval, lastSeen[write.SequenceNumber], audit.Ended) {
				continue
			}
			reported[write.SequenceNumber] = true
			found = append(found, newViolation(audit.Ended, "write %d was acknowledged at %s and is missing", write.SequenceNumber, formatTimeOfDay(write.Ended)))
		}
	}
	return found
}
