package coordinator

import (
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestSchedule_RetriesWithBackoffAndCatchesUp(t *testing.T) {
	plan := newSchedule(peer.Config{
		BackupDirectory: peer.BackupDirectory{Peer: "a", Path: "/disk"},
		BackupInterval:  peer.Duration(24 * time.Hour), BackupTime: "02:00", BackupVerifyInterval: peer.Duration(30 * time.Hour),
	})
	start := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	s := sitebackup.State{BackupScheduleFrom: start.AddDate(10, 0, 0)} // An earlier leader's clock was wrong.
	var got []string
	for now := start; now.Day() < 7; now = now.Add(time.Minute) {
		if now.Day() == 4 {
			now = now.Add(36 * time.Hour)
		} // The site is off.
		plan.start(&s, now)
		kind, run := operation.Backup, sitebackup.Run{Scheduled: true, Phase: sitebackup.PhaseSucceeded, Finished: now}
		if !plan.backupDue(s, now) {
			if kind = operation.BackupVerify; !plan.verifyDue(s, now) {
				continue
			}
		}
		if len(got) < 3 {
			run.Phase = sitebackup.PhaseFailed
		}
		*runOf(&s, kind) = &run
		advanceSchedule(&s, kind, run)
		got = append(got, now.Format("2/15:04")+strings.TrimPrefix(string(kind), "backup"))
	}
	wantEqual(t, "runs", strings.Join(got, " "), "2/02:00 2/02:05 2/02:10 2/02:20 3/02:00 3/08:01-verify 5/12:00 5/12:01-verify 6/02:00 6/18:01-verify")
}

func TestRunProblem_ReportsOnlyAMissedInterval(t *testing.T) {
	const day = 24 * time.Hour
	wantEqual(t, "on time", runProblem("backup", nil, time.Now().Add(-day), day), "")
	wantEqual(t, "no schedule", runProblem("backup", nil, time.Now().Add(-3*day), 0), "")
	wantText(t, runProblem("backup", nil, time.Now().Add(-3*day), day), "no backup has finished")
}
