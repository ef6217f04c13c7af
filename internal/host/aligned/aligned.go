// Package aligned makes periodic timers expire in groups. Most of an idle timer's cost is the wake-up of the process, which
// a group shares. A Scheduler is for the timers of many connections, and Shorten and Tick are for a host's local checks.
package aligned

import (
	"math"
	"sync/atomic"
	"time"
)

// groupSize limits the work that a request can find ahead of it.
const groupSize = 32

// Scheduler hands out schedules. The zero value is ready to use, and is safe for concurrent use.
type Scheduler struct {
	members atomic.Uint64
	start   atomic.Pointer[time.Time]
}

// Schedule is a series of evenly spaced times on the monotonic clock.
type Schedule struct {
	origin   time.Time
	interval time.Duration
}

// Join returns a schedule that consecutive callers share. Steps of the golden ratio spread any number of schedules
// evenly over the interval.
func (s *Scheduler) Join(interval time.Duration) Schedule {
	s.start.CompareAndSwap(nil, new(time.Now()))
	_, phase := math.Modf(float64((s.members.Add(1)-1)/groupSize) * math.Phi)
	return Schedule{s.start.Load().Add(-time.Duration(phase * float64(interval))), interval}
}

// UntilNext returns a positive duration of at most one interval.
func (s Schedule) UntilNext() time.Duration { return s.interval - time.Since(s.origin)%s.interval }
