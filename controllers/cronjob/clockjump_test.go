package cronjob

import (
	"slices"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// simulateCronJob runs a CronJob from noon for the given duration. wallClock returns the host's clock reading after a real
// duration. The result lists the real times, as HH:MM, at which Jobs started.
func simulateCronJob(cj *batchv1.CronJob, duration time.Duration, wallClock func(time.Duration) time.Time) (started []string) {
	for passed := time.Duration(0); passed < duration; {
		p := state{cj: cj, now: wallClock(passed)}.decide()
		cj.Status = p.status
		if !p.start.IsZero() {
			cj.Status.LastScheduleTime = &metav1.Time{Time: p.start}
			started = append(started, noon.Add(passed).Format("15:04"))
			continue
		}
		passed += p.again
	}
	return started
}

// A clock that was ahead for a while, by an hour or by years, must not cause the runs up to that time to be skipped.
// After a forward jump, overdue runs start soon.
func TestSchedule_ContinuesAfterClockJump(t *testing.T) {
	year := 365 * 24 * time.Hour
	for _, c := range []struct {
		name string
		off  time.Duration
		from time.Duration // when the clock jumps
		to   time.Duration // when the clock is corrected
		want []string      // start times that must be included
	}{
		{"a year ahead for a minute", year, 25 * time.Minute, 26 * time.Minute, []string{"13:00", "14:00", "15:00", "16:00", "17:00"}},
		{"a year ahead for an hour", year, 25 * time.Minute, 85 * time.Minute, []string{"14:00", "15:00", "16:00", "17:00"}},
		{"ten years ahead at the start", 10 * year, 0, 5 * time.Minute, []string{"13:00", "14:00", "15:00", "16:00", "17:00"}},
		{"a year behind for an hour", -year, 25 * time.Minute, 85 * time.Minute, []string{"14:00", "15:00", "16:00", "17:00"}},
	} {
		cj := cronJob(last("2026-01-01T12:00:00Z"))
		got := simulateCronJob(cj, 6*time.Hour, func(passed time.Duration) time.Time {
			now := noon.Add(passed)
			if passed >= c.from && passed < c.to {
				now = now.Add(c.off)
			}
			return now
		})
		for _, w := range c.want {
			if !slices.Contains(got, w) {
				t.Errorf("%s: got starts at %v, want one at %s", c.name, got, w)
			}
		}
		if len(got) > len(c.want)+3 {
			t.Errorf("%s: got starts at %v, want at most %d", c.name, got, len(c.want)+3)
		}
	}
	// The clock is set forward permanently: the overdue run starts within minutes.
	got := simulateCronJob(cronJob(last("2026-01-01T12:00:00Z")), 30*time.Minute, func(passed time.Duration) time.Time {
		if passed == 0 {
			return noon
		}
		return noon.Add(passed + 2*time.Hour)
	})
	if len(got) != 1 || got[0] != "12:10" {
		t.Errorf("set forward by two hours: started at %v, want 12:10", got)
	}
}

// A Job that ran while the clock was ahead must not push later Jobs out of the history.
func TestHistory_PrunesFutureDatedJobFirst(t *testing.T) {
	all := jobs("future:complete b:complete c:complete")
	ahead := metav1.NewTime(noon.AddDate(1, 0, 0))
	all[0].Status.StartTime, all[0].Status.CompletionTime = &ahead, &ahead
	cj := cronJob(last("2026-01-01T12:00:00Z"), keep(2, 2))
	cj.Status.LastSuccessfulTime = &ahead
	p := state{cj: cj, jobs: all, now: noon}.decide()
	if got := show(p); got != "prune=future" {
		t.Errorf("got %s, want prune=future", got)
	}
	if !p.status.LastSuccessfulTime.Equal(all[2].Status.CompletionTime) {
		t.Errorf("last success %v, want %v", p.status.LastSuccessfulTime, all[2].Status.CompletionTime)
	}
}
