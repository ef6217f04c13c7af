package runtimetest

import (
	"sync"
	"time"

	testingclock "k8s.io/utils/clock/testing"
)

// Clock is a fake host clock. Step lets time pass. Jump sets the wall clock forward or back without time passing, as an
// operator, a dead battery or NTP can.
type Clock struct {
	*testingclock.FakeClock // the monotonic clock

	mu     sync.Mutex
	offset time.Duration
	// monotonicByWallTime maps each time that Now returned to its monotonic time, like the monotonic reading in a time.Time.
	monotonicByWallTime map[time.Time]time.Time
}

// NewClock returns a clock that is set to now.
func NewClock(now time.Time) *Clock {
	return &Clock{FakeClock: testingclock.NewFakeClock(now), monotonicByWallTime: map[time.Time]time.Time{}}
}

// Now returns the wall clock time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	monotonic := c.FakeClock.Now()
	wall := monotonic.Add(c.offset)
	c.monotonicByWallTime[wall] = monotonic
	return wall
}

// Since returns the monotonic time since t if Now returned t. For any other time it returns the wall clock difference.
func (c *Clock) Since(t time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if monotonic, ok := c.monotonicByWallTime[t]; ok {
		return c.FakeClock.Now().Sub(monotonic)
	}
	return c.FakeClock.Now().Add(c.offset).Sub(t)
}

// Jump moves the wall clock by d.
func (c *Clock) Jump(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.offset += d
}
