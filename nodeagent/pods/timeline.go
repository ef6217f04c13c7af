package pods

import "time"

// Timeline converts the start and exit times of a pod's containers to the agent's monotonic clock. The runtime reports
// wall-clock times, and the wall clock can jump: at boot, on NTP sync, or when it is set. A new start or exit is
// therefore clamped to the interval since the previous observation. At the first observation the wall clock is trusted,
// except for times in the future. The zero value is ready for use.
type Timeline struct {
	lastObserved                                  time.Time
	startTimeByContainerID, exitTimeByContainerID map[string]time.Time // by container ID
}

// Date sets Began and Ended of each container. now must come from time.Now and must not decrease between calls.
func (t *Timeline) Date(o *Observed, now time.Time) {
	clamp := func(reported time.Time) time.Time {
		age := max(now.Sub(reported), 0)
		if !t.lastObserved.IsZero() {
			age = min(age, now.Sub(t.lastObserved))
		}
		return now.Add(-age)
	}
	began, ended := map[string]time.Time{}, map[string]time.Time{}
	date := func(into, known map[string]time.Time, id string, reported time.Time) time.Time {
		when, ok := known[id]
		if !ok {
			when = clamp(reported)
		}
		into[id] = when
		return when
	}
	for i := range o.Containers {
		c := &o.Containers[i]
		if c.State != Created {
			c.Began = date(began, t.startTimeByContainerID, c.ID, c.StartedAt)
		}
		if c.State == Exited {
			c.Ended = date(ended, t.exitTimeByContainerID, c.ID, c.FinishedAt)
		}
	}
	t.lastObserved, t.startTimeByContainerID, t.exitTimeByContainerID = now, began, ended
}

// exitTime returns when a container exited. The result is never in the future.
func (c *Container) exitTime(now time.Time) time.Time {
	switch {
	case !c.Ended.IsZero():
		return c.Ended
	case c.FinishedAt.After(now):
		return now
	}
	return c.FinishedAt
}
