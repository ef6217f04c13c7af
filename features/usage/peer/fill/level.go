// Package fill decides from a series of measurements whether a volume or a pool is running out of space, and when it will
// be full. It does no I/O.
package fill

import (
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/features/usage"
)

// Each state ends at a lower level than it begins, so that a level near a threshold causes no flapping.
const (
	nearlyFullPercent, nearlyFullEndPercent = 90, 85
	fullPercent, fullEndPercent             = 98, 96
	// maxFullAvailable keeps a very large volume from counting as full while it still has plenty of room.
	maxFullAvailable = 1 << 30
	// minForecastPercent is the level below which no growth causes a warning. A new volume is often filled quickly.
	minForecastPercent = 50
	// A warning about growth ends when freedPercent of the capacity is freed, or after calmMeasurements without growth.
	freedPercent     = 5
	calmMeasurements = 10
)

// Level is the state of a number of bytes or inodes. The zero value has no measurement. A Level is never modified, and
// survives encoding as JSON.
type Level struct {
	usage.Space
	Time time.Time `json:"time"`
	// FullAt is zero if there is no steady growth.
	FullAt time.Time `json:"fullAt,omitzero"`
	// Low is set if the space is nearly used up, or will be soon. Full implies it, except after NextAllocated.
	Low  bool `json:"low,omitempty"`
	Full bool `json:"full,omitempty"`

	Trend trend `json:"trend"`
	// LeastAvailable is the minimum since Low was set, and Calm counts the measurements that have not confirmed Low.
	LeastAvailable int64 `json:"leastAvailable,omitempty"`
	Calm           int   `json:"calm,omitempty"`
}

// Next returns the level after a measurement, which must be valid.
func (l Level) Next(now time.Time, s usage.Space) Level { return l.next(now, s, true) }

// NextAllocated is like Next, for space that is handed out in advance and may be nearly used up on purpose. Only steady growth
// makes it Low. It stays so if the growth has ended because no space is left.
func (l Level) NextAllocated(now time.Time, s usage.Space) Level { return l.next(now, s, false) }

func (l Level) next(now time.Time, s usage.Space, lowIfNearlyFull bool) Level {
	next := Level{Space: s, Time: now, Trend: l.Trend.add(now, s.Available)}
	percent := next.Percent()
	next.Full = percent >= fullPercent && s.Available <= maxFullAvailable || l.Full && percent >= fullEndPercent && s.Available <= 2*maxFullAvailable
	left, horizons, growing := next.Trend.forecast(s.Available)
	if growing {
		next.FullAt = now.Add(left)
	}
	freed := s.Available-l.LeastAvailable >= s.Capacity()*freedPercent/100
	switch {
	case lowIfNearlyFull && percent >= nearlyFullPercent, growing && horizons <= 1 && percent >= minForecastPercent:
		next.Low = true
	case !l.Low:
	case lowIfNearlyFull && percent >= nearlyFullEndPercent, next.Full:
		next.Low = true
	case freed:
	case growing && horizons <= 2:
		next.Low = true
	case l.Calm < calmMeasurements:
		next.Low, next.Calm = true, l.Calm+1
	}
	if next.Low {
		next.LeastAvailable = s.Available
		if l.Low {
			next.LeastAvailable = min(l.LeastAvailable, s.Available)
		}
	}
	return next
}

// Percent returns the used share of the capacity, rounded down.
func (l Level) Percent() int64 { return l.Used * 100 / max(l.Capacity(), 1) }

// Fill returns a level of bytes in the form of a snapshot.
func (l Level) Fill() usage.Fill {
	return usage.Fill{Time: l.Time, UsedBytes: l.Used, CapacityBytes: l.Capacity(), FullAt: l.FullAt}
}

// TimeLeft returns a phrase such as "about 3 hours", or "" if there is no forecast or no space left.
func (l Level) TimeLeft() string {
	const day = 24 * time.Hour
	switch left := l.FullAt.Sub(l.Time); {
	case l.FullAt.IsZero() || l.Full:
		return ""
	case left < 2*time.Minute:
		return "less than 2 minutes"
	case left < 2*time.Hour:
		return fmt.Sprintf("about %d minutes", left/time.Minute)
	case left < 2*day:
		return fmt.Sprintf("about %d hours", left/time.Hour)
	default:
		return fmt.Sprintf("about %d days", left/day)
	}
}
