package coordinator

import (
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	minRetryDelay = 5 * time.Minute
	maxRetryDelay = 6 * time.Hour
	// partialRetryDelay is long enough for a node to reboot.
	partialRetryDelay = 30 * time.Minute
)

// schedule decides when runs are due. An interval of 0 disables them.
type schedule struct {
	backupInterval, verifyInterval time.Duration
	timeOfDay                      time.Duration
	// firstDelay keeps the first on-site backup away from a site that is still being set up.
	firstDelay time.Duration
}

func newSchedule(c peer.Config) schedule {
	at, _ := time.Parse("15:04", c.BackupTime) // The configuration is valid, and an empty value means midnight.
	plan := schedule{
		backupInterval: time.Duration(c.BackupInterval), verifyInterval: time.Duration(c.BackupVerifyInterval),
		timeOfDay: time.Duration(at.Hour()*60+at.Minute()) * time.Minute,
	}
	if !c.HasBackupDestination() {
		plan.firstDelay = plan.backupInterval / 12
	}
	return plan
}

// next returns when the next interval's backup is due, which may be in the past. It is zero if none is scheduled.
func (c schedule) next(s sitebackup.State) time.Time {
	if c.backupInterval == 0 || s.BackupScheduleFrom.IsZero() {
		return time.Time{}
	}
	_, elapsed := c.slot(s.BackupScheduleFrom)
	wait := c.backupInterval - elapsed
	if s.Backup == nil {
		wait = max(wait, c.firstDelay)
	}
	return s.BackupScheduleFrom.Add(wait)
}

// start begins a schedule that is new, or that a wrong clock has moved into the future.
func (c schedule) start(s *sitebackup.State, now time.Time) {
	for from, enabled := range map[*time.Time]bool{
		&s.BackupScheduleFrom: c.backupInterval > 0,
		&s.VerifyScheduleFrom: c.verifyInterval > 0 && (s.Backup != nil || s.LastGoodSet != ""),
	} {
		if !enabled {
			*from = time.Time{}
		} else if from.IsZero() || from.After(now) {
			*from = now.UTC()
		}
	}
}

// advanceSchedule starts the next interval if a run has served the current one.
func advanceSchedule(s *sitebackup.State, kind operation.Kind, run sitebackup.Run) {
	succeeded := run.Phase == sitebackup.PhaseSucceeded
	switch done := run.Scheduled && (succeeded || run.Phase == sitebackup.PhaseCancelled); {
	case kind == operation.Backup && (done || succeeded):
		s.BackupScheduleFrom = run.Finished
	case done:
		s.VerifyScheduleFrom = run.Finished
	}
}

// slot returns the number of the backup interval that contains t, and the time since that interval began.
func (c schedule) slot(t time.Time) (int64, time.Duration) {
	since := time.Duration(t.UnixNano()) - c.timeOfDay
	return int64(since / c.backupInterval), since % c.backupInterval
}

func (c schedule) backupDue(s sitebackup.State, now time.Time) bool {
	if repetitionDue(s, now) {
		return true
	}
	if c.backupInterval == 0 || s.BackupScheduleFrom.IsZero() {
		return false
	}
	if !s.BackupRetry.IsZero() && !now.Before(s.BackupRetry) {
		return true
	}
	_, elapsed := c.slot(now)
	return !now.Before(c.next(s)) && mayRetry(s.Backup, now.Add(-elapsed), now)
}

// repetitionDue reports whether an interrupted backup is repeated now, which needs no schedule. The delay doubles each
// time, because the backup may be what overloads the leader.
func repetitionDue(s sitebackup.State, now time.Time) bool {
	if s.BackupInterruptions == 0 {
		return false
	}
	const maxDoublings = 10
	waited := now.Sub(s.Backup.Finished)
	return waited < 0 || waited >= min(minRetryDelay<<min(s.BackupInterruptions-1, maxDoublings), maxRetryDelay)
}

func (c schedule) verifyDue(s sitebackup.State, now time.Time) bool {
	due := s.VerifyScheduleFrom.Add(c.verifyInterval)
	return c.verifyInterval > 0 && !s.VerifyScheduleFrom.IsZero() && !now.Before(due) && mayRetry(s.Verify, due, now)
}

// mayRetry doubles the delay after each failure, by waiting as long as the last attempt was overdue.
func mayRetry(last *sitebackup.Run, due, now time.Time) bool {
	if last == nil || last.Finished.Before(due) || last.Finished.After(now) {
		return true
	}
	return now.Sub(last.Finished) >= min(max(last.Finished.Sub(due), minRetryDelay), maxRetryDelay)
}

// isLate reports whether a whole interval has been missed.
func isLate(from time.Time, interval time.Duration, now time.Time) bool {
	return interval > 0 && !from.IsZero() && now.Sub(from) > 2*interval+time.Hour
}
