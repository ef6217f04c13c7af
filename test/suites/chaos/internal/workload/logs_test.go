package workload

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestParseLog_ReadsEveryKindOfLine(t *testing.T) {
	got, err := parseLog("record 10 ab 3 ledger-0\nrun 11 pod job\nconnection 12 forbidden passed\nconnection 13 allowed failed\nrun 14 unfinis")
	want := history.WorkloadLog{
		FsyncedRecordsByPod: map[string][]history.VolumeRecord{"ledger-0": {{At: time.Unix(10, 0), Writer: "ab", SequenceNumber: 3}}},
		JobRuns:             []history.JobRun{{At: time.Unix(11, 0), PodUID: "pod", JobUID: "job"}},
		Connections:         []history.Connection{{At: time.Unix(12, 0), ForbiddenByPolicy: true, Succeeded: true}, {At: time.Unix(13, 0)}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and %v, want %+v", got, err, want)
	}
}

func TestParseLog_RefusesADamagedLine(t *testing.T) {
	for _, line := range []string{"run 11 pod", "record 10 ab x ledger-0", "other 1 2 3"} {
		if _, err := parseLog(line + "\n"); err == nil || !strings.Contains(err.Error(), line) {
			t.Errorf("got %v, want an error that quotes %q", err, line)
		}
	}
}

func TestParseVolume_SkipsDamagedLines(t *testing.T) {
	got := ParseVolumeRecords("10 ab 1\n\x00\x00\n\x00\x0012 cd 1\n")
	want := []history.VolumeRecord{{At: time.Unix(10, 0), Writer: "ab", SequenceNumber: 1}, {At: time.Unix(12, 0), Writer: "cd", SequenceNumber: 1}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
