package bootstrap

import "time"

// clockJumpThreshold is how far the wall clock may diverge from the monotonic clock between two checks before it counts as a
// jump.
const clockJumpThreshold = 30 * time.Second

// ClockJumpDetector detects changes to the wall clock by comparing it with the monotonic clock. The zero value is ready
// to use. It is not safe for concurrent use.
type ClockJumpDetector struct{ wall, mono time.Time }

// Check takes the current wall clock time and returns how far the clock jumped since the last call, or 0. Resuming from
// suspend counts as a forward jump.
func (j *ClockJumpDetector) Check(now time.Time) time.Duration {
	wall, mono := now.Round(0), time.Now() // Round drops the monotonic reading
	last := *j
	j.wall, j.mono = wall, mono
	if last.mono.IsZero() {
		return 0
	}
	if jump := wall.Sub(last.wall) - mono.Sub(last.mono); jump.Abs() > clockJumpThreshold {
		return jump
	}
	return 0
}
