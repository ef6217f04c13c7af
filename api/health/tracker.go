package health

import (
	"slices"
	"sync"
	"time"
)

// Change reports that a warning has appeared or cleared. A new message for the same code, host and subject is no change.
type Change struct {
	Warning
	Cleared bool
	Time    time.Time
}

// Tracker holds a daemon's active warnings, and remembers when each was first seen. The zero value is ready to use, and
// it is safe for concurrent use.
//
// Checks that run together form a named group. A group keeps its warnings until its next update, so expensive checks can
// run less often than cheap ones.
type Tracker struct {
	// updateMu keeps the notifications in order. mu is released before they are sent, so that subscribers can read.
	updateMu    sync.Mutex
	subscribers []func(Change)

	mu     sync.Mutex
	groups map[string]groupResult
}

type warningKey struct {
	code          Code
	host, subject string
}

func (w Warning) key() warningKey { return warningKey{w.Code, w.Host, w.Subject} }

// groupResult is the result of one run of a group's checks. It is not modified once it is stored.
type groupResult struct {
	checked   time.Time
	warnings  []Warning
	firstSeen map[warningKey]time.Time
}

// Subscribe calls notify for every later change, in order. notify must not block, and must not call Update or Subscribe.
func (t *Tracker) Subscribe(notify func(Change)) {
	t.updateMu.Lock()
	defer t.updateMu.Unlock()
	t.subscribers = append(t.subscribers, notify)
}

// Update replaces a group's warnings, and returns a copy of them in which Since is set. A Since that the check has set is
// kept. started is when the checks began; the result is not stored if a run that began later has finished already.
func (t *Tracker) Update(group string, started time.Time, warnings []Warning) []Warning {
	t.updateMu.Lock()
	defer t.updateMu.Unlock()
	previous := t.result(group)
	current := previous.next(started, warnings)
	if started.Before(previous.checked) {
		return current.warnings
	}
	t.mu.Lock()
	if t.groups == nil {
		t.groups = map[string]groupResult{}
	}
	t.groups[group] = current
	t.mu.Unlock()
	for _, notify := range t.subscribers {
		for _, w := range previous.absentFrom(current) {
			notify(Change{Warning: w, Cleared: true, Time: started})
		}
		for _, w := range current.absentFrom(previous) {
			notify(Change{Warning: w, Time: started})
		}
	}
	return slices.Clone(current.warnings)
}

// WithSince is like Update, but stores nothing. It is for the result of only some of a group's checks.
func (t *Tracker) WithSince(group string, started time.Time, warnings []Warning) []Warning {
	return t.result(group).next(started, warnings).warnings
}

// Active returns the warnings of all groups, in the order of Sort.
func (t *Tracker) Active() []Warning {
	t.mu.Lock()
	defer t.mu.Unlock()
	var active []Warning
	for _, result := range t.groups {
		active = append(active, result.warnings...)
	}
	Sort(active)
	return active
}

func (t *Tracker) result(group string) groupResult {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.groups[group]
}

// next returns the result that follows r.
func (r groupResult) next(now time.Time, warnings []Warning) groupResult {
	next := groupResult{checked: now, warnings: slices.Clone(warnings), firstSeen: map[warningKey]time.Time{}}
	for i, w := range warnings {
		first, known := r.firstSeen[w.key()]
		if !known {
			first = now
		}
		// Sub uses the monotonic clock, and Round(0) the wall clock. They disagree after the host's clock was set.
		if corrected := now.Add(-now.Sub(first)); corrected.Round(0).Sub(first).Abs() > time.Second {
			first = corrected
		}
		next.firstSeen[w.key()] = first
		if w.Since.IsZero() {
			next.warnings[i].Since = first.UTC().Truncate(time.Second)
		}
	}
	return next
}

// absentFrom returns the warnings of r that other does not have, one for each key.
func (r groupResult) absentFrom(other groupResult) []Warning {
	var absent []Warning
	listed := map[warningKey]bool{}
	for _, w := range r.warnings {
		if _, found := other.firstSeen[w.key()]; !found && !listed[w.key()] {
			listed[w.key()] = true
			absent = append(absent, w)
		}
	}
	return absent
}
