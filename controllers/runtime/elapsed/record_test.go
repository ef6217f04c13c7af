package elapsed_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/controllers/runtime/elapsed"
	"github.com/tripod-cluster/tripod/controllers/runtime/runtimetest"
)

const year = 365 * 24 * time.Hour

var testStartTime = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func expectDuration(t *testing.T, what string, got, want time.Duration) {
	t.Helper()
	if (got - want).Abs() > time.Second {
		t.Errorf("%s: got %s, want %s", what, got, want)
	}
}

// The age of a timestamp is the real elapsed time, whether it was written before, during or after a clock jump.
func TestSince_IgnoresClockJumps(t *testing.T) {
	for _, jump := range []time.Duration{3 * time.Hour, -3 * time.Hour, 60 * 24 * time.Hour, -60 * 24 * time.Hour, year, -year} {
		t.Run(jump.String(), func(t *testing.T) {
			c := runtimetest.NewClock(testStartTime)
			r := elapsed.New(c)
			before := c.Now()
			c.Step(10 * time.Minute)
			expectDuration(t, "before", r.Since(before), 10*time.Minute)
			c.Jump(jump)
			expectDuration(t, "after the jump", r.Since(before), 10*time.Minute)
			during := c.Now()
			c.Step(time.Minute)
			expectDuration(t, "written while the clock was wrong", r.Since(during), time.Minute)
			c.Jump(-jump) // correct the clock
			expectDuration(t, "set right", r.Since(before), 11*time.Minute)
			expectDuration(t, "written while the clock was wrong, now it is right", r.Since(during), time.Minute)
			c.Step(time.Hour)
			expectDuration(t, "an hour on", r.Since(before), 71*time.Minute)
			expectDuration(t, "written while the clock was wrong, an hour on", r.Since(during), 61*time.Minute)
		})
	}
}

func TestSince_FutureAndPreStartDatesBeginAtAgeZero(t *testing.T) {
	c := runtimetest.NewClock(testStartTime)
	r := elapsed.New(c)
	ahead, older := testStartTime.Add(year), testStartTime.Add(-year)
	expectDuration(t, "a year ahead", r.Since(ahead), 0)
	expectDuration(t, "before the record", r.Since(older), 0)
	c.Step(time.Hour)
	expectDuration(t, "a year ahead, an hour on", r.Since(ahead), time.Hour)
	expectDuration(t, "before the record, an hour later", r.Since(older), time.Hour)
	expectDuration(t, "no date, an hour on", r.Since(time.Time{}), time.Hour)
	c.Step(2 * year)
	expectDuration(t, "a year ahead, two years on", r.Since(ahead), 2*year+time.Hour)
}

// An upgrade from a release without a record does not reset the age of long-standing states, even if the clock jumps
// later.
func TestLasted_TrustsDatesBeforeRecord(t *testing.T) {
	for _, jump := range []time.Duration{0, 5 * time.Hour, -5 * time.Hour, year} {
		c := runtimetest.NewClock(testStartTime)
		r := elapsed.New(c)
		before := testStartTime.Add(-time.Hour)
		expectDuration(t, "at the start", r.Lasted(before), time.Hour)
		c.Step(10 * time.Minute)
		during := c.Now()
		c.Step(10 * time.Minute)
		c.Jump(jump)
		expectDuration(t, "before the record", r.Lasted(before), 80*time.Minute)
		expectDuration(t, "within the record", r.Lasted(during), 10*time.Minute)
		expectDuration(t, "in the future", r.Lasted(testStartTime.Add(3*year)), 0)
		if got := r.Since(before); got > 20*time.Minute {
			t.Errorf("Since: got %s, want at most the 20m that the record covers", got)
		}
	}
}

// An ordinary leader change does not reset ages. A cluster shutdown or a leader with a wrong clock does not increase
// them.
func TestResume_KeepsAgesAfterLeaderChange(t *testing.T) {
	for _, c := range []struct {
		name           string
		downtime, jump time.Duration
		want           time.Duration
	}{
		{"a change of the leader", 20 * time.Second, 0, 2*time.Hour + 20*time.Second},
		{"a site that was off for a month", 30 * 24 * time.Hour, 0, 2 * time.Hour},
		{"a leader whose clock is ahead", 20 * time.Second, 5 * time.Hour, 2 * time.Hour},
		{"a leader whose clock is a year ahead", 20 * time.Second, year, 2 * time.Hour},
		{"a leader whose clock is behind", 20 * time.Second, -5 * time.Hour, 2 * time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			api, clock := runtimetest.New(t), runtimetest.NewClock(testStartTime)
			first := elapsed.New(clock)
			date := clock.Now()
			clock.Step(2 * time.Hour)
			if err := elapsed.Save(first, t.Context(), api); err != nil {
				t.Fatal(err)
			}
			clock.Step(c.downtime)
			clock.Jump(c.jump)
			next := elapsed.New(clock)
			next.Resume(t.Context(), api, slog.New(slog.DiscardHandler))
			expectDuration(t, "at the start", next.Since(date), c.want)
			clock.Step(time.Hour)
			expectDuration(t, "an hour on", next.Since(date), c.want+time.Hour)
			clock.Jump(-c.jump)
			expectDuration(t, "its clock set right", next.Since(date), c.want+time.Hour)
		})
	}
}

func TestPassed_ClockJumpDoesNotExpireDeadlineImmediately(t *testing.T) {
	c := runtimetest.NewClock(testStartTime)
	r := elapsed.New(c)
	end := testStartTime.Add(2 * time.Hour)
	expectDuration(t, "before the deadline", r.Passed(end), 2*time.Hour)
	c.Jump(5 * time.Hour)
	expectDuration(t, "jumped over", r.Passed(end), time.Hour)
	c.Step(30 * time.Minute)
	expectDuration(t, "jumped over half an hour ago", r.Passed(end), 30*time.Minute)
	c.Jump(-5 * time.Hour)
	expectDuration(t, "set right", r.Passed(end), 90*time.Minute)
	c.Step(90 * time.Minute)
	expectDuration(t, "at the deadline", r.Passed(end), 0)
}

// Invalid ConfigMap data neither increases any age nor blocks the controllers.
func TestResume_IgnoresCorruptConfigMap(t *testing.T) {
	for _, text := range []string{"", "x", "[]", `[{"from":1}]`, `{}`} {
		api, clock := runtimetest.New(t, elapsed.Stored(text)), runtimetest.NewClock(testStartTime)
		r := elapsed.New(clock)
		r.Resume(t.Context(), api, slog.New(slog.DiscardHandler))
		expectDuration(t, text, r.Since(testStartTime.Add(-time.Hour)), 0)
	}
}
