package check

import (
	"fmt"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

// wrongVolumeRestores finds restored volumes that do not have the records from the time of their backup.
func wrongVolumeRestores(h *history.History) (found []Violation) {
	for _, restore := range h.VolumeRestores {
		if problem := volumeRestoreProblem(h, restore); problem != "" {
			found = append(found, newViolation(restore.ReadAt, "the volume of %s from the backup at %s %s", restore.Pod, formatTimeOfDay(restore.BackupTaken.Began), problem))
		}
	}
	return found
}

func volumeRestoreProblem(h *history.History, restore history.VolumeRestore) string {
	if len(restore.Records) == 0 {
		return "is empty"
	}
	present := map[recordKey]bool{}
	for _, record := range restore.Records {
		if record.At.After(restore.BackupTaken.Ended) {
			return fmt.Sprintf("has the later record %d of writer %s", record.SequenceNumber, record.Writer)
		}
		present[recordKey{record.Writer, record.SequenceNumber}] = true
	}
	for _, log := range h.LogsByHost {
		// A record has the time before its write. Only the time of the next record shows when its fsync had returned.
		records := log.FsyncedRecordsByPod[restore.Pod]
		for i := 1; i < len(records) && oneSecondInterval(records[i].At).Ended.Before(restore.BackupTaken.Began); i++ {
			if record := records[i-1]; !present[recordKey{record.Writer, record.SequenceNumber}] {
				return fmt.Sprintf("lacks the fsynced record %d of writer %s", record.SequenceNumber, record.Writer)
			}
		}
	}
	return ""
}
