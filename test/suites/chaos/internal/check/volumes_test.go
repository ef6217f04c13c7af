package check

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestUndeletedRecords_EveryFsyncedRecordComesBack(t *testing.T) {
	// Writer a runs before the deletion, and writer b on another host after it.
	logs := map[int]history.WorkloadLog{
		1: {FsyncedRecordsByPod: map[string][]history.VolumeRecord{"archive-1": recordsFromPattern("aaa"), "archive-0": recordsFromPattern("ccccc")}},
		2: {FsyncedRecordsByPod: map[string][]history.VolumeRecord{"archive-1": recordsFromPattern("     bbbb")}},
	}
	for _, c := range []struct{ name, volume, want string }{
		{"all came back", "aaa  bb", ""},
		{"an unacknowledged record came back too", "aaaa bb", ""},
		{"the last record before the deletion is lost", "aa   bb", "lacks record 2 of writer a"},
		{"the data is from an earlier backup", "a    bb", "lacks record 1 of writer a"},
		{"the PVC got a new volume", "     bb", "lacks record 0 of writer a"},
		{"the PVC got the other pod's volume", "cccccbb", "lacks record 0 of writer a"},
		{"the volume is empty", "", "is empty"},
	} {
		// Neither an accident nor a restore is an excuse.
		h := &history.History{
			LogsByHost: logs, Restores: []history.Restore{{SnapshotTaken: secondsInterval(0, 1), Interval: secondsInterval(3, 4)}},
			Steps:       []history.Step{{Interval: secondsInterval(0, 9), ImpairedHosts: []int{1, 2}, Disruptive: true}},
			Undeletions: []history.Undeletion{{Pod: "archive-1", ReadAt: timeAtSecond(7), Records: recordsFromPattern(c.volume)}},
		}
		expectViolation(t, c.name, SafetyViolations(h), "undeleted-records", c.want)
	}
}
