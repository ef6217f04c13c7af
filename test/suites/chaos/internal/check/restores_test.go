package check

import (
	"testing"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
)

func TestCompleteRestore_NeedsExactlyTheWritesOfTheSnapshot(t *testing.T) {
	restores := []history.Restore{
		{SnapshotTaken: secondsInterval(100, 102), Interval: secondsInterval(200, 210), AllPeersRejoinedAt: timeAtSecond(215)},
		{SnapshotTaken: secondsInterval(300, 302), Interval: secondsInterval(400, 410), AllPeersRejoinedAt: timeAtSecond(415)},
		{SnapshotTaken: secondsInterval(300, 302), Interval: secondsInterval(500, 510)},
	}
	for _, c := range []struct {
		name    string
		write   history.Interval
		audit   int
		present bool
		want    string
	}{
		{"an older write is kept", secondsInterval(50, 51), 220, true, ""},
		{"an older write is missing", secondsInterval(50, 51), 220, false, "is missing"},
		{"a newer write is gone", secondsInterval(150, 151), 220, false, ""},
		{"a newer write is kept", secondsInterval(150, 151), 220, true, "still exists"},
		{"a write during the snapshot is kept", secondsInterval(101, 103), 220, true, ""},
		{"a write during the snapshot is gone", secondsInterval(99, 101), 220, false, ""},
		{"a write that ended during the restore is kept", secondsInterval(199, 209), 220, true, ""},
		{"a write after the restore is kept", secondsInterval(216, 217), 220, true, ""},
		{"a peer has not followed yet", secondsInterval(150, 151), 211, true, ""},
		{"no peer has followed yet", secondsInterval(450, 451), 520, true, ""},
		{"the first restore has undone a write", secondsInterval(150, 151), 420, false, ""},
		{"the second restore loses a write", secondsInterval(250, 251), 420, false, "is missing"},
		{"the second restore keeps a write", secondsInterval(350, 351), 420, true, "still exists"},
	} {
		audit := history.WriteAudit{Interval: secondsInterval(c.audit, c.audit+1)}
		if c.present {
			audit.FoundSequenceNumbers = []int{7}
		}
		h := &history.History{Restores: restores, Writes: []history.AcknowledgedWrite{{Interval: c.write, SequenceNumber: 7}}, WriteAudits: []history.WriteAudit{audit, audit}}
		expectViolation(t, c.name, SafetyViolations(h), "complete-restore", c.want)
	}
}

func TestNoUnrequestedDeletion_IgnoresARequestThatARestoreUndid(t *testing.T) {
	for name, c := range map[string]struct {
		requested, lastSeen int
		want                string
	}{
		"undone":              {150, 220, "Node/a"},
		"not seen again":      {150, 140, ""},
		"before the snapshot": {90, 220, ""},
		"after the restore":   {230, 220, ""},
	} {
		h := &history.History{
			Restores:  []history.Restore{{SnapshotTaken: secondsInterval(100, 102), Interval: secondsInterval(200, 210), AllPeersRejoinedAt: timeAtSecond(215)}},
			Deletions: []history.Deletion{{At: timeAtSecond(c.requested), ObjectKey: "Node/a"}},
			APISamples: []history.APISample{
				{Interval: secondsInterval(c.lastSeen, c.lastSeen+1), DeletionCheckedObjects: []history.Object{{Key: "Node/a", UID: "1", Created: timeAtSecond(10)}}},
				{Interval: secondsInterval(300, 301)},
			},
		}
		expectViolation(t, name, SafetyViolations(h), "no-unrequested-deletion", c.want)
	}
}
