package peer

import (
	"slices"
	"sync"
	"time"
)

// failureWindow is how long a failed attempt counts.
const failureWindow = 15 * time.Minute

// limiter allows each key a number of failures within any failureWindow. An attempt counts as a failure from its start,
// so that parallel guesses gain nothing. It is safe for concurrent use.
type limiter struct {
	maxFailures int
	// maxKeys bounds the memory where a client chooses the keys, at the price of forgetting some. Zero means no bound.
	maxKeys int

	mu   sync.Mutex
	keys map[string]failures
}

type failures struct {
	times []time.Time
	// refused is set if the last attempt was refused.
	refused bool
}

// begin counts an attempt, or returns how long the key must wait. repeated is set if it has refused the previous one too.
func (l *limiter) begin(key string, now time.Time) (wait time.Duration, repeated bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.keys == nil {
		l.keys = map[string]failures{}
	}
	f, known := l.keys[key]
	if !known && l.maxKeys > 0 && len(l.keys) >= l.maxKeys {
		for other := range l.keys {
			delete(l.keys, other)
			break
		}
	}
	f.times = slices.DeleteFunc(f.times, func(t time.Time) bool { return now.Sub(t) >= failureWindow })
	if len(f.times) < l.maxFailures {
		l.keys[key] = failures{times: append(f.times, now)}
		return 0, false
	}
	l.keys[key] = failures{times: f.times, refused: true}
	return failureWindow - now.Sub(slices.MinFunc(f.times, time.Time.Compare)), f.refused
}

// cancel takes back the attempt that began at a time, because it has not failed.
func (l *limiter) cancel(key string, began time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.keys[key]
	if i := slices.IndexFunc(f.times, began.Equal); i >= 0 {
		f.times = slices.Delete(f.times, i, i+1)
		l.keys[key] = f
	}
	if len(f.times) == 0 {
		delete(l.keys, key)
	}
}
