package check

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestRestoredRecords_MatchTheTimeOfTheBackup(t *testing.T) {
	var records []history.VolumeRecord
	for i, second := range []int{10, 20, 30, 105, 120} {
		records = append(records, history.VolumeRecord{At: timeAtSecond(second), Writer: "a", SequenceNumber: i + 1})
	}
	for _, c := range []struct {
		name     string
		restored []history.VolumeRecord
		want     string
	}{
		{"captured during the backup", records[:4], ""},
		{"the last write may have been pending", records[:2], ""},
		{"captured too early", records[:1], "lacks the fsynced record 2"},
		{"the start is missing", records[1:4], "lacks the fsynced record 1"},
		{"the live volume", records, "later record 5"},
		{"a new volume", nil, "is empty"},
	} {
		h := &history.History{
			LogsByHost:     map[int]history.WorkloadLog{1: {FsyncedRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": records}}},
			VolumeRestores: []history.VolumeRestore{{Pod: "ledger-0", BackupTaken: secondsInterval(100, 110), Records: c.restored}},
		}
		expectViolation(t, c.name, SafetyViolations(h), "restored-records", c.want)
	}
}
