package elapsed

import (
	"slices"
	"sync"
	"time"

	"k8s.io/utils/clock"
)

const (
	// clockJumpThreshold is how far the wall clock may drift from the monotonic clock between two readings before it counts
	// as a jump.
	clockJumpThreshold = 10 * time.Second
	// maxSkew is how much the clocks of healthy hosts may differ.
	maxSkew = time.Minute
	// trustClockAfterStableFor is how long the clock must run without a jump before a deadline that it jumped over counts as passed.
	trustClockAfterStableFor = time.Hour
	// maxClockSpans limits the size of the record. Older timestamps count from the start of the first span.
	maxClockSpans = 64
	// maxFutureDates limits how many future timestamps are remembered.
	maxFutureDates = 10000
)

// Record is the history of the wall clock. It is safe for concurrent use.
type Record struct {
	clock     clock.PassiveClock
	startedAt time.Time // includes a monotonic reading

	mu                     sync.Mutex
	monotonicAtLastAdvance time.Duration     // monotonic time from startedAt to the last advance
	spans                  []steadyClockSpan // never empty; the last span is the current one
	// futureDateFirstSeen holds the cluster uptime at which each future timestamp was first queried. Its age counts from then.
	futureDateFirstSeen map[int64]time.Duration
}

// steadyClockSpan is a period in which the wall clock ran without a jump.
type steadyClockSpan struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// At is the cluster's total uptime at From.
	At time.Duration `json:"at"`
}

func (s steadyClockSpan) end() time.Duration { return s.At + max(0, s.To.Sub(s.From)) }

// New starts a record. c.Since must be monotonic for times that c.Now returned, as it is for clock.RealClock.
func New(c clock.PassiveClock) *Record {
	now := c.Now()
	return &Record{clock: c, startedAt: now, spans: []steadyClockSpan{{From: now.Round(0), To: now.Round(0)}}, futureDateFirstSeen: map[int64]time.Duration{}}
}

// Even starts a record in which the clock has never jumped. It is for tests that do not involve clock jumps.
func Even(c clock.PassiveClock) *Record {
	r := New(c)
	r.spans[0].From = r.spans[0].From.AddDate(-100, 0, 0)
	return r
}

// advanceToNow extends the record to the current time and returns the cluster's total uptime. The caller holds mu.
func (r *Record) advanceToNow() time.Duration {
	wall, monotonic := r.clock.Now().Round(0), r.clock.Since(r.startedAt)
	passed := monotonic - r.monotonicAtLastAdvance
	r.monotonicAtLastAdvance = monotonic
	last := &r.spans[len(r.spans)-1]
	if off := wall.Sub(last.To) - passed; off.Abs() <= clockJumpThreshold {
		last.To = wall
		return last.end()
	}
	last.To = last.To.Add(passed)
	r.addClockSpan(steadyClockSpan{From: wall, To: wall, At: last.end()})
	return r.spans[len(r.spans)-1].At
}

func (r *Record) addClockSpan(s steadyClockSpan) {
	r.spans = append(r.spans, s)
	if n := len(r.spans) - maxClockSpans; n > 0 {
		r.spans = slices.Delete(r.spans, 0, n)
	}
}

// Since returns the age of date, counting only the time in which the cluster was running. It is never negative. A
// future date, written by a clock that was ahead, counts from when it was first queried.
func (r *Record) Since(date time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.advanceToNow()
	return max(0, now-r.uptimeAt(date, now))
}

// Lasted is like Since, for a state that has held since date and whose age triggers no deletion or timeout. It takes
// dates from before the start of the record at face value. Otherwise, after an upgrade, the first leader with a record
// would treat every pod as newly ready.
func (r *Record) Lasted(date time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.advanceToNow()
	if first := r.spans[0]; date.Before(first.From) && r.spanAt(date) == nil {
		return now - first.At + first.From.Sub(date)
	}
	return max(0, now-r.uptimeAt(date, now))
}

// uptimeAt returns the cluster's total uptime at date.
func (r *Record) uptimeAt(date time.Time, now time.Duration) time.Duration {
	if at, ok := r.futureDateFirstSeen[date.Unix()]; ok {
		return at
	}
	if s := r.spanAt(date); s != nil {
		return min(max(s.At, s.At+date.Sub(s.From)), s.end())
	}
	if date.After(r.spans[len(r.spans)-1].To) {
		if len(r.futureDateFirstSeen) >= maxFutureDates {
			clear(r.futureDateFirstSeen)
		}
		r.futureDateFirstSeen[date.Unix()] = now
		return now
	}
	// No controller was running at that time, so the age counts from the next span.
	at := now
	for _, s := range r.spans {
		if s.From.After(date) {
			at = min(at, s.At)
		}
	}
	return at
}

// spanAt returns the latest span that contains date, or nil.
func (r *Record) spanAt(date time.Time) *steadyClockSpan {
	for i := len(r.spans) - 1; i >= 0; i-- {
		if s := &r.spans[i]; !date.Before(s.From.Add(-maxSkew)) && !date.After(s.To.Add(maxSkew)) {
			return s
		}
	}
	return nil
}

// Passed returns how long to wait until the deadline end has certainly passed, or 0 if it has. A clock that jumped over
// the deadline is trusted after an hour.
func (r *Record) Passed(end time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advanceToNow()
	last := r.spans[len(r.spans)-1]
	if left := end.Sub(last.To); left > 0 {
		return left
	}
	if r.spanAt(end) != nil {
		return 0
	}
	return max(0, trustClockAfterStableFor-last.To.Sub(last.From))
}
