package pods

import (
	"fmt"
	"slices"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
)

var clockJumps = []time.Duration{-60 * 24 * time.Hour, -2 * time.Hour, -time.Minute, time.Minute, 2 * time.Hour, 60 * 24 * time.Hour}

// restartTimes simulates half an hour of a container that crashes after one second, and returns the times of its
// restarts. The host's wall clock jumps once.
func restartTimes(t *testing.T, at, jump time.Duration) []time.Duration {
	t.Helper()
	var times Timeline
	crashes := map[string]Crash{}
	wall := time.Duration(0) // the offset of the wall clock
	c := inst("a", Running, 0, 0)
	var out []time.Duration
	for now := t0; now.Before(t0.Add(30 * time.Minute)); now = now.Add(time.Second) {
		if now.Sub(t0) == at {
			wall = jump
		}
		if c.State == Running && now.After(c.CreatedAt) {
			c.State, c.ExitCode, c.FinishedAt = Exited, 1, now.Add(wall)
		}
		// After the jump, the runtime's timestamps appear shifted by the offset.
		seen := c
		seen.StartedAt, seen.FinishedAt = c.StartedAt.Add(-wall), c.FinishedAt.Add(-wall)
		in := input(podWith(v1.RestartPolicyAlways, "a"), seen)
		in.Now, in.Crashes = now, crashes
		times.Date(&in.Observed, now)
		d := Step(in)
		if d.Kind != StartContainer {
			continue
		}
		out = append(out, now.Sub(t0))
		crashes["a"] = *d.Crash
		c = Container{ID: fmt.Sprint("a", d.Attempt), SandboxID: "sb", Name: "a", State: Running, Attempt: d.Attempt, CreatedAt: now, StartedAt: now.Add(wall)}
	}
	return out
}

func TestTimeline_ClockJumpDoesNotAffectBackoff(t *testing.T) {
	want := restartTimes(t, -1, 0)
	if len(want) != 10 { // after 0, 10, 20, 40, 80 and 160 s, and then every 5 min
		t.Fatalf("without a jump: got restarts at %v, want 10 restarts", want)
	}
	for _, jump := range clockJumps {
		for _, at := range []time.Duration{0, time.Second, 2 * time.Second, 5 * time.Second, 5 * time.Minute} {
			if got := restartTimes(t, at, jump); !slices.Equal(got, want) {
				t.Errorf("a jump of %s after %s: got restarts at %v, want %v", jump, at, got, want)
			}
		}
	}
}

// A container that a reboot killed restarts at once, regardless of the wall clock and of its restart count.
func TestStep_NoBackoffAfterReboot(t *testing.T) {
	for _, jump := range append(clockJumps, 0) {
		for _, attempt := range []int{0, 1, 6, 40} {
			c := inst("a", Exited, attempt, 255)
			c.Reason, c.FinishedAt = "Unknown", t0.Add(jump)
			c.StartedAt = c.FinishedAt.Add(-5 * time.Minute)
			in := input(podWith(v1.RestartPolicyAlways, "a"), c)
			in.Now = t0
			if d := Step(in); d.Kind != StartContainer {
				t.Errorf("exit at %s from now, attempt %d: got %s until %s (%v), want an immediate start", jump, attempt, d.Kind, d.Until, d.Waiting)
			}
			new(Timeline).Date(&in.Observed, t0)
			if d := Step(in); d.Kind != StartContainer || d.Crash.At.After(t0) {
				t.Errorf("with a Timeline, exit at %s from now, attempt %d: got %s (%v), want an immediate start", jump, attempt, d.Kind, d.Waiting)
			}
		}
	}
}

func TestTimeline_ClampsToLastObservation(t *testing.T) {
	var times Timeline
	observe := func(now time.Time, c Container) Container {
		o := Observed{Containers: []Container{c}}
		times.Date(&o, now)
		return o.Containers[0]
	}
	c := inst("a", Running, 0, 0)
	c.StartedAt = t0.Add(-time.Hour)
	if got := observe(t0, c); !got.Began.Equal(c.StartedAt) {
		t.Errorf("first observation: got start %s, want the runtime's timestamp", got.Began)
	}
	c.StartedAt = t0.Add(5 * time.Hour) // The wall clock has jumped.
	if got := observe(t0.Add(time.Minute), c); !got.Began.Equal(t0.Add(-time.Hour)) {
		t.Errorf("second observation: got start %s, want it unchanged", got.Began)
	}
	next := inst("a", Running, 1, 0)
	next.StartedAt = t0.Add(-50 * time.Hour)
	if got := observe(t0.Add(2*time.Minute), next); !got.Began.Equal(t0.Add(time.Minute)) {
		t.Errorf("new container: got start %s, want the time of the previous observation", got.Began)
	}
}
